/* The chunks on a store's disk and who needs them. Chunks lie one behind the other in files
 * ("packs", ID.chunks), one file for all that were new in one put: a put is then one long write and
 * one sync, and an opening one long read. A chunk that nobody needs any more is punched out of its
 * pack; an empty pack is removed.
 *
 * Thread: the owner's lock is held for every function, but for those that need none. */
#ifndef AGENT_SNAPSHOT_STORE_CHUNK_FILES_H
#define AGENT_SNAPSHOT_STORE_CHUNK_FILES_H

#include "agent/snapshot/store/records.h"

#define CHUNKS_SUFFIX ".chunks"
enum { STORE_NAME_BYTES = FILE_ID_STRING_BYTES + 16 }; /* of any file in the folder */

struct pack {
    struct pack *next;
    struct file_id id;
    uint32_t live;          /* chunks in it that some snapshot needs */
    uint32_t number;        /* free for the writer of a manifest */
    uint64_t end;           /* where the next chunk goes */
    uint64_t hole, hole_to; /* freed, and not punched yet */
    uint64_t stuck_bytes;   /* freed, but the file system does not take them back */
    int fd;                 /* of its writer; -1 when it is complete */
    bool synced;
};

struct chunk {
    struct chunk *next;
    struct digest id;
    struct pack *pack;
    uint64_t offset;
    uint32_t size;
    uint32_t refs;
    bool damaged; /* only for those who have it already */
};

/* Set folder and path; all else begins as zeros. */
struct chunk_files {
    int folder;       /* borrowed */
    const char *path; /* borrowed; for messages */
    struct chunk **buckets;
    size_t buckets_count;
    size_t count;
    struct pack *packs;
    uint64_t bytes; /* on disk, in whole blocks */
};

void chunk_files_close(struct chunk_files *f); /* Leaves the disk alone. */

/* Returns the size that a file or a chunk takes on the disk. */
static inline uint64_t disk_bytes(uint64_t size)
{
    return (size + CHUNK_ALIGN - 1) / CHUNK_ALIGN * CHUNK_ALIGN;
}

/* "1b2c...SUFFIX" */
void store_file_name(const struct file_id *id, const char *suffix, char out[STORE_NAME_BYTES]);

/* Finds the chunk with that id and adds one reference; NULL when there is none that is good. */
struct chunk *chunk_files_need(struct chunk_files *f, const struct digest *id);
/* Used while the store is opened. chunk_files_pack finds or adds a pack that a manifest names, NULL
 * when out of memory. chunk_files_know adds a chunk in it, or one more reference when it is known.
 * One id may lie in two places: a damaged chunk was written anew. NOMEM. */
struct pack *chunk_files_pack(struct chunk_files *f, const struct file_id *id);
struct status chunk_files_know(struct chunk_files *f, struct pack *p, const struct stored_chunk *c,
                               struct chunk **out);
/* Keeps a chunk that could not be read from new snapshots, which write their own. */
void chunk_files_spoil(struct chunk_files *f, const struct file_id *pack,
                       const struct stored_chunk *c);
/* Drops one reference. chunk_files_settle frees the disk space of a chunk without references. */
void chunk_files_drop(struct chunk_files *f, struct chunk *c);
/* Punches holes and removes empty packs, except packs that are being written. */
void chunk_files_settle(struct chunk_files *f);

/* Begins a new pack, which its writer must end with pack_end. LIMIT (the disk is full), IO,
 * NOMEM. */
struct status pack_begin(struct chunk_files *f, const struct file_id *id, struct pack **out,
                         struct errmsg *msg);
/* Writes a chunk behind the pack's last one; pack_take makes it the last. Needs no lock: a pack has
 * one writer. LIMIT, IO. */
struct status pack_write(const struct chunk_files *f, const struct pack *p, struct bytes sealed,
                         struct errmsg *msg);
/* Adds the chunk that pack_write wrote, `size` bytes, with one reference. When another pack has got
 * that chunk meanwhile, *out is that one. NOMEM. */
struct status pack_take(struct chunk_files *f, struct pack *p, const struct digest *id, size_t size,
                        struct chunk **out, struct errmsg *msg);
/* Cuts off written bytes that pack_take has not added. Needs no lock. */
void pack_cut(const struct pack *p);
/* Ends writing. The next chunk_files_settle removes an empty pack. */
void pack_end(struct pack *p);
/* Syncs the pack's file to the disk. Needs no lock: the file is named by its id. LIMIT, IO. */
struct status pack_sync(int folder, const struct file_id *id, struct errmsg *msg);

#endif
