/* Passes the bytes of a backup from the thread that produces them to the loop, one piece at a time.
 * The producer waits while the loop holds a piece.
 *
 * Thread: the sink is the producer's, and everything else is the loop's. */
#ifndef SCHEDULER_SERVER_ARCHIVE_BACKUP_STREAM_H
#define SCHEDULER_SERVER_ARCHIVE_BACKUP_STREAM_H

#include "common/backup/backup.h"
#include "scheduler/server/base/offload.h"

enum { BACKUP_PIECE_SENT_BYTES = 512 << 10 };

struct backup_stream {
    /* The producer calls it on the loop when `full` may have been set. */
    void (*ready)(void *data);
    void *data;
    struct offload *producer;
    uv_sem_t released;
    atomic_bool full; /* The loop holds the piece, and more bytes follow. */
    atomic_bool canceled;
    size_t size; /* After the producer's end, the piece has the last bytes. */
    uint8_t piece[BACKUP_PIECE_SENT_BYTES];
};

/* s must be all zeros. */
void backup_stream_init(struct backup_stream *s, void (*ready)(void *data), void *data);
void backup_stream_close(struct backup_stream *s); /* after the producer's end */
struct backup_sink backup_stream_sink(struct backup_stream *s, struct offload *producer);
/* Returns the piece to the producer. */
void backup_stream_release(struct backup_stream *s);
/* Makes the sink fail with CANCELED. */
void backup_stream_cancel(struct backup_stream *s);

#endif
