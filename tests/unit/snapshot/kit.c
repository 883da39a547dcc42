#include "tests/unit/snapshot/kit.h"

#include <dirent.h>
#include <sys/mman.h>

static struct kit kit;

struct status kit_open(struct kit *k, uint64_t bytes_max, bool renew, struct errmsg *msg)
{
    const struct snapshot_store_options options = {.folder = k->path,
                                                   .bytes_max = bytes_max,
                                                   .secret = &k->secret,
                                                   .older = &k->older,
                                                   .older_count = k->older.id[0] != '\0',
                                                   .clock = &k->clock.clock,
                                                   .threads = k->threads,
                                                   .renew = renew};
    return snapshot_store_open(&k->store, &options, msg);
}

void kit_reopen(struct kit *k, uint64_t bytes_max)
{
    struct errmsg msg = {""};
    snapshot_store_close(k->store);
    k->store = nullptr;
    struct status s = kit_open(k, bytes_max, false, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
}

int kit_setup(void **state)
{
    kit = (struct kit){.secret = {.bytes = {'s', 'e', 'c', 'r', 'e', 't'}, .id = "test-1"}};
    clock_virtual_init(&kit.clock, 1700000000000);
    folder_open(&kit.folder);
    folder_path(&kit.folder, "snapshots", kit.path);
    kit_reopen(&kit, (uint64_t)64 * KIT_MIB);
    *state = &kit;
    return 0;
}

int kit_teardown(void **state)
{
    struct kit *k = *state;
    snapshot_store_close(k->store);
    folder_close(&k->folder);
    return 0;
}

struct snapshot_key kit_key(const char *code)
{
    struct snapshot_key key = {.format = "1", .kernel = "6.1.0-18", .sandbox = "cell"};
    (void)snprintf(key.code, sizeof key.code, "%s", code);
    return key;
}

int kit_memory(uint64_t bytes)
{
    int fd = memfd_create("memory", MFD_CLOEXEC);
    assert_true(fd >= 0);
    assert_int_equal(ftruncate(fd, (off_t)bytes), 0);
    return fd;
}

void kit_noise(int fd, uint64_t at, size_t size, unsigned seed)
{
    uint64_t x = UINT64_C(0x9e3779b97f4a7c15) * (seed + 1);
    uint8_t *bytes = malloc(size);
    assert_non_null(bytes);
    for (size_t i = 0; i < size; i++) {
        x ^= x << 13; /* xorshift64: Marsaglia, 2003 */
        x ^= x >> 7;
        x ^= x << 17;
        bytes[i] = (uint8_t)(x >> 32);
    }
    assert_int_equal(pwrite(fd, bytes, size, (off_t)at), (ssize_t)size);
    free(bytes);
}

struct status kit_put(struct kit *k, const char *code, int memory_fd, struct digest *name,
                      struct errmsg *msg)
{
    struct snapshot_key key = kit_key(code);
    const struct snapshot_facts facts = {.function = {"thumbnail"}, .node = {"node-1"}};
    const struct snapshot_made made = {.key = &key,
                                       .facts = &facts,
                                       .state = bytes_of(code, strlen(code)),
                                       .memory_fd = memory_fd};
    return snapshot_store_put(k->store, &made, nullptr, name, msg);
}

struct digest kit_put_all(struct kit *k, const char *code, int memory_fd)
{
    struct digest name;
    struct errmsg msg = {""};
    struct status s = kit_put(k, code, memory_fd, &name, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
    (void)close(memory_fd);
    clock_virtual_advance_ms(&k->clock, 1000);
    return name;
}

bool kit_same(int a, int b)
{
    enum { STEP = 64 << 10 };
    uint8_t x[STEP], y[STEP];
    struct stat sa, sb;
    assert_true(fstat(a, &sa) == 0 && fstat(b, &sb) == 0);
    bool same = sa.st_size == sb.st_size;
    for (off_t at = 0; same && at < sa.st_size; at += STEP) {
        ssize_t got = pread(a, x, STEP, at);
        same = got > 0 && pread(b, y, STEP, at) == got && memcmp(x, y, (size_t)got) == 0;
    }
    return same;
}

void kit_expect(struct kit *k, const struct digest *name, const char *code, int memory_fd)
{
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct errmsg msg = {""};
    struct status s = snapshot_store_get(k->store, name, nullptr, &c, &msg);
    assert_string_equal(msg.text, "");
    assert_true(status_is_ok(s));
    assert_true(bytes_equal(bytes_of(c.state.data, c.state.size), bytes_of(code, strlen(code))));
    assert_true(kit_same(c.memory_fd, memory_fd));
    snapshot_content_close(&c);
}

bool kit_has(struct kit *k, const struct digest *name)
{
    struct snapshot_info info;
    return status_is_ok(snapshot_store_find(k->store, name, &info)) &&
           info.offer == SNAPSHOT_STORE_OFFERED;
}

static size_t files_find(const struct kit *k, const char *suffix, const char *other,
                         char out[PATH_BYTES])
{
    size_t found = 0;
    DIR *dir = opendir(k->path);
    assert_non_null(dir);
    for (struct dirent *d = readdir(dir); d != nullptr; d = readdir(dir)) {
        char path[PATH_BYTES];
        size_t size = strlen(d->d_name);
        (void)snprintf(path, sizeof path, "%s/%s", k->path, d->d_name);
        if (size >= strlen(suffix) && strcmp(d->d_name + size - strlen(suffix), suffix) == 0 &&
            (other == nullptr || strcmp(path, other) != 0)) {
            found++;
            memcpy(out, path, sizeof path);
        }
    }
    (void)closedir(dir);
    return found;
}

void kit_file(const struct kit *k, const char *suffix, const char *other, char out[PATH_BYTES])
{
    assert_int_equal(files_find(k, suffix, other, out), 1);
}

size_t kit_files(const struct kit *k, const char *suffix)
{
    char path[PATH_BYTES];
    return files_find(k, suffix, nullptr, path);
}

uint64_t kit_disk_bytes(const struct kit *k)
{
    uint64_t bytes = 0;
    DIR *dir = opendir(k->path);
    assert_non_null(dir);
    for (struct dirent *d = readdir(dir); d != nullptr; d = readdir(dir)) {
        struct stat st;
        if (d->d_type == DT_REG && strcmp(d->d_name, "index") != 0) {
            assert_int_equal(fstatat(dirfd(dir), d->d_name, &st, 0), 0);
            bytes += (uint64_t)st.st_blocks * 512;
        }
    }
    (void)closedir(dir);
    return bytes;
}
