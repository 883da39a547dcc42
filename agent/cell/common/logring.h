/* A bounded log in one file: a header and a ring of bytes. One writer (skep-cell), any number of
 * readers in other processes. A reader follows by offset: the offset counts all bytes ever written;
 * bytes older than the ring's size are gone and the reader is told how many it missed.
 *
 * Both sides use pread and pwrite, no mapping: a full disk costs log lines, not the writer, and a
 * writer that cuts the file cannot end its readers by SIGBUS.
 *
 * A ring can be sealed: its bytes are on the disk only under ChaCha20, with a key of the ring's
 * own, from the first one on. That hides them; it does not show that somebody changed them. The
 * file also holds a note of its maker's, by which a reader finds the key. Builds that know no
 * sealed rings take one for no ring.
 *
 * When bytes were written stands in a second file beside it, NAME.times, which may be missing:
 * builds that know none make none.
 *
 * Thread: a handle belongs to one thread; reader and writer may be different processes. */
#ifndef AGENT_CELL_COMMON_LOGRING_H
#define AGENT_CELL_COMMON_LOGRING_H

#include "common/buffer.h"
#include "common/status.h"

enum {
    LOGRING_BYTES_MIN = 4 << 10,
    LOGRING_BYTES_MAX = 256 << 20,
    LOGRING_KEY_BYTES = 32,
    LOGRING_NOTE_BYTES = 64,
    LOGRING_SEAL_TEXT_BYTES = 2 * (LOGRING_KEY_BYTES + LOGRING_NOTE_BYTES) + 1, /* with its NUL */
};

/* What a ring is sealed with. The key must be random and of this one ring. */
struct logring_seal {
    uint8_t key[LOGRING_KEY_BYTES];
    uint8_t note[LOGRING_NOTE_BYTES];
};

/* As hex digits, and back. INVALID for anything else. */
void logring_seal_format(const struct logring_seal *seal, char out[LOGRING_SEAL_TEXT_BYTES]);
struct status logring_seal_parse(const char *text, struct logring_seal *out);

/* Bytes of a sealed ring that nobody can read: writing them failed. */
struct logring_hole {
    uint64_t from, until;
};

/* From this offset on, up to that of the next mark, bytes were written at that time. */
struct logring_mark {
    uint64_t offset;
    uint64_t unix_ms;
};

/* Marks are kept of the last bytes, and are so far apart at least: a busy writer makes few. */
enum { LOGRING_MARKS_MAX = 16 << 10, LOGRING_MARK_MS = 10 };
#define LOGRING_TIMES_SUFFIX ".times"

enum logring_state { LOGRING_PLAIN, LOGRING_LOCKED, LOGRING_UNLOCKED };

/* All zeros is a closed ring. */
struct logring {
    int fd;
    uint64_t ring_bytes; /* 0: closed */
    uint64_t end;        /* of the writer */
    enum logring_state state;
    struct logring_hole hole; /* of the writer */
    uint8_t key[LOGRING_KEY_BYTES];
    uint8_t note[LOGRING_NOTE_BYTES]; /* unless it is plain */
    int times_fd;                     /* of an open ring: -1 when there are no times */
    uint64_t marks;                   /* of the writer: how many it has made */
    uint64_t marked_ms;               /* of the writer: the last one */
};

/* Creates or opens the file for writing; bytes is a power of two between LOGRING_BYTES_MIN and
 * LOGRING_BYTES_MAX, INVALID otherwise. seal: NULL for a plain ring. A file that is a ring of that
 * size and with that seal is continued, any other is replaced. */
struct status logring_create(struct logring *r, int folder_fd, const char *file, uint64_t bytes,
                             const struct logring_seal *seal, struct errmsg *msg);
/* Opens for reading; a file that is not a ring is CORRUPT (the writer may be hostile: everything
 * read is bounded). A sealed ring is locked until logring_unlock. */
struct status logring_open(struct logring *r, const char *path, struct errmsg *msg);
static inline bool logring_is_locked(const struct logring *r)
{
    return r->state == LOGRING_LOCKED;
}
/* Takes the key of LOGRING_KEY_BYTES. CORRUPT when it is not the ring's. */
struct status logring_unlock(struct logring *r, const uint8_t *key);
/* Replaces the note of an unlocked ring that is open by that path, and keeps the file's time of
 * change. A writer goes on meanwhile. NOT_FOUND, DENIED, IO. */
struct status logring_replace_note(struct logring *r, const char *path,
                                   const uint8_t note[LOGRING_NOTE_BYTES], struct errmsg *msg);
/* Closes the ring and wipes its key. Safe on zeroed memory and twice. */
void logring_close(struct logring *r);
/* Appends, overwriting the oldest bytes. A write error loses the data; in a sealed ring a second
 * one also loses what was written since the first. */
void logring_write(struct logring *r, struct bytes data);
/* Copies at most max bytes from *offset on into out (appended); moves *offset; adds to *missed the
 * bytes that were overwritten before they could be read. An offset beyond the end is set back to
 * the end. NOMEM, IO, CORRUPT, DENIED (locked); nothing is changed then. */
struct status logring_read(const struct logring *r, uint64_t *offset, size_t max,
                           struct buffer *out, uint64_t *missed);
/* The marks of the bytes from one offset up to another, sorted: the last one at or before `from`,
 * when it is known, and those behind it, at most max. Returns how many. The writer may be hostile:
 * times may be anything. */
size_t logring_marks(const struct logring *r, uint64_t from, uint64_t until,
                     struct logring_mark *out, size_t max);
/* Returns how many bytes were ever written; 0 when the header cannot be read. */
uint64_t logring_end(const struct logring *r);

/* Tells when the oldest byte that can be read was written; 0: that is not known. False: there is
 * none. The ring may be locked. */
bool logring_since(const struct logring *r, uint64_t *unix_ms);
/* Erases what is not known to be written at before_ms (not 0) or later; readers miss it as they
 * miss what was overwritten. r is open for reading, by that path, and may be locked. A writer goes
 * on meanwhile: what it writes over those very bytes in that moment is lost. NOT_FOUND, DENIED,
 * IO. */
struct status logring_forget(const struct logring *r, const char *path, uint64_t before_ms,
                             struct errmsg *msg);

#endif
