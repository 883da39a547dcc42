/* A process that puts, reads and deletes payloads is killed by SIGKILL at random moments, again and
 * again. Each time the next one finds every payload that was put and not deleted, and can put each
 * of the others anew.
 *
 *     store_kills FOLDER ROUNDS [SEED]
 *
 * The seed defaults to the environment variable SKEP_NEW_SEED, else to a random number.
 * Prints the seed; exit code 1 after the first payload that is lost or stuck. */
#include "common/cleanup.h"
#include "common/seal/payload_name.h"
#include "common/seal/payload_seal.h"
#include "common/store/chunks.h"
#include "scheduler/payloads/payload_store.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/random.h>
#include <sys/wait.h>
#include <unistd.h>

enum { PAYLOADS = 40, TEXT_BYTES = 64, LIFE_US_MAX = 20000 };

/* What the process that was killed had finished; shared with it. */
enum known { GONE, THERE, UNDER_WAY };

/* What a process needs to seal. */
struct sealing {
    struct keyring *ring;
    struct payload_names names;
};

struct run {
    struct payload_store_config config;
    struct seal_key key;
    uint64_t random;
    enum known *known; /* of each payload */
};

static uint64_t below(struct run *r, uint64_t limit)
{
    r->random = r->random * UINT64_C(6364136223846793005) + UINT64_C(1442695040888963407);
    return (r->random >> 33) % limit;
}

static struct status seal(void *data, const struct digest *digest, struct bytes plain,
                          struct buffer *file, struct buffer *key_file)
{
    const struct sealing *s = data;
    return payload_seal(s->ring, digest, plain, file, key_file);
}

static struct status unseal(void *data, const struct digest *digest, struct bytes file,
                            struct bytes key_file, struct buffer *plain)
{
    const struct sealing *s = data;
    return payload_open(s->ring, digest, file, key_file, plain);
}

static struct status name(void *data, const struct digest *digest,
                          uint8_t out[PAYLOAD_STORE_NAME_BYTES])
{
    struct sealing *s = data;
    return payload_name_make(&s->names, digest, out);
}

static struct status named(void *data, const uint8_t text[PAYLOAD_STORE_NAME_BYTES],
                           struct digest *out)
{
    struct sealing *s = data;
    return payload_name_open(&s->names, text, out);
}

static struct bytes payload(uint64_t i, char text[TEXT_BYTES], struct digest *digest)
{
    const struct bytes data =
        bytes_of(text, (size_t)snprintf(text, TEXT_BYTES, "payload number %" PRIu64, i));
    if (!status_is_ok(digest_of(&data, 1, digest))) {
        abort();
    }
    return data;
}

/* A child does not inherit the keys of a keyring: each process has its own. */
static void sealing_open(struct run *r, struct sealing *s)
{
    s->ring = keyring_new();
    if (s->ring == nullptr || !status_is_ok(keyring_put(s->ring, 1, &r->key))) {
        abort();
    }
    payload_names_init(&s->names, s->ring);
    r->config.sealing.data = s;
}

/* False. */
static bool fails(uint64_t i, const char *what, struct status s, const char *message)
{
    (void)fprintf(stderr, "payload %" PRIu64 " %s: %s: %s\n", i, what, status_name(s.code),
                  message);
    return false;
}

/* ---- The process that is killed ---- */

static void live(struct run *r)
{
    struct payload_store *store = nullptr;
    struct errmsg msg = {.text = ""};
    struct sealing own;
    sealing_open(r, &own);
    struct status done = payload_store_open(&store, &r->config, &msg);
    /* Half of them find files by names that need the key, and rename those of the others. */
    if (status_is_ok(done) && below(r, 2) == 0) {
        payload_store_key_names(store);
        done = payload_store_rename(store, &msg);
    }
    if (!status_is_ok(done)) {
        (void)fails(0, "store cannot be opened or renamed", done, msg.text);
        _exit(EXIT_FAILURE);
    }
    for (;;) {
        char text[TEXT_BYTES];
        struct digest digest;
        uint64_t i = below(r, PAYLOADS);
        bool put = below(r, 2) == 0;
        struct bytes data = payload(i, text, &digest);
        r->known[i] = UNDER_WAY;
        done = put ? payload_store_put(store, &digest, data, &msg)
                   : payload_store_delete(store, &digest, &msg);
        if (!status_is_ok(done)) {
            (void)fails(i, put ? "cannot be put" : "cannot be deleted", done, msg.text);
            _exit(EXIT_FAILURE);
        }
        r->known[i] = put ? THERE : GONE;
    }
}

/* ---- The next one ---- */

static bool check_one(const struct run *r, struct payload_store *store, uint64_t i)
{
    char text[TEXT_BYTES];
    struct digest digest;
    struct buffer read = {};
    struct errmsg msg = {.text = ""};
    struct bytes data = payload(i, text, &digest);
    struct status s = status_ok();
    if (r->known[i] == THERE) {
        s = payload_store_get(store, &digest, &read, &msg);
        if (!status_is_ok(s)) {
            return fails(i, "was put and is lost", s, msg.text);
        }
    }
    s = payload_store_put(store, &digest, data, &msg);
    if (status_is_ok(s)) {
        s = payload_store_get(store, &digest, &read, &msg);
    }
    bool same = status_is_ok(s) && bytes_equal(bytes_of(read.data, read.size), data);
    buffer_close(&read);
    r->known[i] = THERE;
    return same || fails(i, "cannot be put again", s, msg.text);
}

static bool check(const struct run *r)
{
    struct payload_store *store = nullptr;
    struct errmsg msg = {.text = ""};
    struct status opened = payload_store_open(&store, &r->config, &msg);
    bool good = status_is_ok(opened) || fails(0, "store cannot be opened", opened, msg.text);
    for (uint64_t i = 0; i < PAYLOADS && good; i++) {
        good = check_one(r, store, i);
    }
    payload_store_close(store);
    return good;
}

static bool round_of(struct run *r)
{
    (void)below(r, 2); /* another life each time */
    pid_t child = fork();
    if (child < 0) {
        return false;
    }
    if (child == 0) {
        live(r);
    }
    /* lint: allow sleep-in-test: a random moment is what is drawn */
    (void)usleep((useconds_t)below(r, LIFE_US_MAX));
    (void)kill(child, SIGKILL);
    int ended = 0;
    (void)waitpid(child, &ended, 0);
    if (WIFEXITED(ended)) {
        (void)fputs("the process has failed before it was killed\n", stderr);
        return false;
    }
    return check(r);
}

int main(int argc, char **argv)
{
    if (argc < 3) {
        (void)fputs("usage: store_kills FOLDER ROUNDS [SEED]\n", stderr);
        return 2;
    }
    struct run r = {.config = {.folder = argv[1],
                               .bytes_max = 1 << 30,
                               .sealing = {.seal = seal,
                                           .open = unseal,
                                           .shred = payload_key_shred,
                                           .name = name,
                                           .named = named}}};
    long rounds = strtol(argv[2], nullptr, 10);
    r.known = mmap(nullptr, PAYLOADS * sizeof *r.known, PROT_READ | PROT_WRITE,
                   MAP_SHARED | MAP_ANONYMOUS, -1, 0);
    if (r.known == MAP_FAILED || !status_is_ok(seal_key_make(&r.key)) ||
        getrandom(&r.random, sizeof r.random, 0) != (ssize_t)sizeof r.random) {
        return EXIT_FAILURE;
    }
    const char *seed = argc > 3 ? argv[3] : getenv("SKEP_NEW_SEED");
    r.random = seed != nullptr && seed[0] != '\0' ? strtoull(seed, nullptr, 10) : r.random;
    (void)printf("store_kills: seed %" PRIu64 "\n", r.random);
    (void)fflush(stdout);
    struct sealing own;
    sealing_open(&r, &own);
    bool good = true;
    for (long i = 0; i < rounds && good; i++) {
        good = round_of(&r);
    }
    payload_names_close(&own.names);
    keyring_free(own.ring);
    return good ? EXIT_SUCCESS : EXIT_FAILURE;
}
