/* What the files of the chunk store share. On disk:
 *
 *     FOLDER/ab/cdef...   64 hex digits in all: the digest; the file is the chunk
 *     FOLDER/ab/cdef...   80 hex digits in all: the encrypted digest; the file is a sealed text
 *     FOLDER/new.N        while a chunk is written
 *     FOLDER/converted    what the last conversion has established (chunk_conversion.c)
 *
 * A conversion publishes the encrypted file before it removes the unencrypted file, so a reader
 * that tries them in the order of chunk_files_of never misses both. */
#ifndef COMMON_STORE_CHUNK_STORE_INTERNAL_H
#define COMMON_STORE_CHUNK_STORE_INTERNAL_H

#include "common/seal/payload_name.h"
#include "common/store/chunks.h"

#include <stdatomic.h>
#include <sys/stat.h>

#define CHUNK_TEMPORARY_PREFIX "new."
#define CHUNK_CONVERTED_NAME "converted"

enum { CHUNK_FAN_BYTES = 2, CHUNK_NAME_BYTES = 2 * PAYLOAD_NAME_BYTES + 2 };

struct chunk_file {
    char name[CHUNK_NAME_BYTES];
    bool sealed;
};

struct chunk_store {
    /* The starts of digests whose file gave an I/O error, by their last byte. Such a chunk counts
     * as missing until a put replaces it. Its file stays, because the error may pass. */
    _Atomic uint64_t unreadable[UINT8_MAX + 1];
    int folder;
    char *path; /* for messages */
    uint64_t bytes_max;
    bool has_floor;
    uint64_t raft_free_min;
    struct payload_names *names; /* NULL: there is no cluster key */
    atomic_bool encrypts;
    /* Held while a file gets or loses its name, or is renewed, and the counts follow. */
    pthread_mutex_t lock;
    _Atomic unsigned uncounted; /* The counts leave out the directories below this number. */
    bool next_changed;          /* The highest of those directories has changed. */
    _Atomic uint64_t bytes;     /* of the chunks themselves, so a conversion changes nothing */
    _Atomic uint64_t reserved;  /* for chunks that are being written */
    _Atomic uint64_t files[2];  /* unencrypted, encrypted */
    _Atomic uint64_t puts;      /* names temporary files */
    _Atomic uint64_t misses;
    _Atomic uint32_t counted_key; /* the data key that old_key was counted against; 0: none */
    _Atomic uint64_t old_key;
    struct chunk_key_rule converted;        /* all chunks obey it, unless counted_key is 0 */
    struct chunk_publication *publications; /* whose names are not yet durable, the oldest first */
    uint64_t publication_last;
    pthread_cond_t published;
};

/* chunk_count.c: counts one more directory. IO. */
struct status chunk_count_next(struct chunk_store *s, struct errmsg *msg);

/* chunk_files.c */
struct status chunk_store_fail(const struct chunk_store *s, const char *what, int error,
                               struct errmsg *msg);
/* The names that a chunk may have, the unencrypted name first. Returns how many. */
size_t chunk_files_of(const struct chunk_store *s, const struct digest *digest,
                      struct chunk_file out[2]);
/* CORRUPT: the name is of another cluster. UNAVAILABLE: the data key is not known yet. NOMEM. */
struct status chunk_file_digest(const struct chunk_store *s, const struct chunk_file *f,
                                struct digest *out);
/* False when there is no such file. */
bool chunk_file_stat(const struct chunk_store *s, const struct chunk_file *f, struct stat *out);
/* Whether the file was last put or renewed before that Unix time. */
bool chunk_file_is_older(const struct stat *st, uint64_t before_ms);
/* Sets the file's time to the process's clock, which the filesystem's clock may lag behind. False
 * when there is no such file. */
bool chunk_file_touch(const struct chunk_store *s, const struct chunk_file *f);
/* The size of the chunk in a file. */
uint64_t chunk_file_bytes(const struct chunk_file *f, const struct stat *st);
/* Adds a file to the store's counts, or subtracts it. The caller holds the lock. */
void chunk_file_count(struct chunk_store *s, const struct chunk_file *f, const struct stat *st,
                      bool comes);
/* Removes a file, if it is there. */
struct status chunk_file_remove(struct chunk_store *s, const struct chunk_file *f,
                                struct errmsg *msg);
/* The same, unless another thread has renewed the file since before_ms. *bytes, which may be NULL,
 * gets the size of the removed chunk. */
struct status chunk_file_remove_older(struct chunk_store *s, const struct chunk_file *f,
                                      uint64_t before_ms, uint64_t *bytes, struct errmsg *msg);
/* Replaces what out holds by the verified chunk. As chunk_store_read. */
struct status chunk_file_read(const struct chunk_store *s, const struct chunk_file *f,
                              const struct digest *digest, struct buffer *out, struct errmsg *msg);
/* Appends the content of the chunk's encrypted file. NOT_FOUND (the key), NOMEM. */
struct status chunk_file_seal(const struct chunk_store *s, uint32_t key_id,
                              const struct digest *digest, struct bytes data, struct buffer *out);
/* Calls fn for every chunk file in that folder; stops at its first failure. Other names are left
 * alone. */
typedef struct status (*chunk_file_fn)(struct chunk_store *s, const struct chunk_file *f, void *arg,
                                       struct errmsg *msg);
struct status chunk_files_each(struct chunk_store *s, unsigned folder, chunk_file_fn fn, void *arg,
                               struct errmsg *msg);

/* chunk_conversion.c: reads the result of the last conversion, if there is a valid one. */
void chunk_conversion_load(struct chunk_store *s);

/* chunk_writes.c: as chunk_store_put_all, for verified chunks that the store has. Each gets a file
 * under the newest data key, which keeps the time of its last renewal. */
void chunk_store_rewrite(struct chunk_store *s, struct chunk_write *writes, size_t count);

void chunk_store_note_readable(const struct chunk_store *s, const struct digest *digest);

#endif
