/* Files that are cut, changed, exchanged, brought back or from elsewhere: an error that names the
 * file, and never other content. */
#include "tests/unit/snapshot/kit.h"

#include <stdcountof.h>

enum { FILE_BYTES_MAX = 4 << 20 };

struct file {
    char path[PATH_BYTES];
    size_t size;
    uint8_t data[FILE_BYTES_MAX];
};

static void file_read(struct file *f)
{
    int fd = open(f->path, O_RDONLY | O_CLOEXEC);
    assert_true(fd >= 0);
    ssize_t got = read(fd, f->data, sizeof f->data);
    assert_in_range(got, 1, sizeof f->data - 1);
    f->size = (size_t)got;
    (void)close(fd);
}

static void file_write(const struct file *f, const void *data, size_t size)
{
    int fd = open(f->path, O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, 0600);
    assert_true(fd >= 0);
    assert_int_equal(write(fd, data, size), (ssize_t)size);
    (void)close(fd);
}

static int noise(unsigned seed)
{
    int memory = kit_memory(2 * KIT_CHUNK);
    kit_noise(memory, 0, 2 * KIT_CHUNK, seed);
    return memory;
}

/* Neither get nor verify takes it, and both name the file. */
static void expect_refused(struct kit *k, const struct digest *name, enum status_code code,
                           const char *path)
{
    struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
    struct errmsg msg = {""};
    assert_int_equal(snapshot_store_get(k->store, name, nullptr, &c, &msg).code, code);
    assert_memory_equal(msg.text, path, strlen(path));
    assert_int_equal(c.memory_fd, -1);
    msg.text[0] = '\0';
    assert_int_equal(snapshot_store_verify(k->store, name, nullptr, &msg).code, code);
    assert_memory_equal(msg.text, path, strlen(path));
}

/* Every damage to one of the files, with the store open and after it was opened anew. */
static void damage_all(struct kit *k, const struct digest *name, struct file *f)
{
    file_read(f);
    for (unsigned turn = 0; turn < 2; turn++) {
        for (size_t i = 0; i < 16; i++) {
            size_t at = i < 8 ? i * 4 : f->size - 1 - (i - 8) * f->size / 9;
            f->data[at] ^= 0x10;
            file_write(f, f->data, f->size);
            f->data[at] ^= 0x10;
            struct snapshot_content c = SNAPSHOT_CONTENT_NONE;
            struct errmsg msg = {""};
            struct status s = snapshot_store_get(k->store, name, nullptr, &c, &msg);
            /* The head tells of another version and of another secret. */
            assert_true(s.code == STATUS_CORRUPT || s.code == STATUS_DENIED ||
                        s.code == STATUS_UNSUPPORTED);
            assert_memory_equal(msg.text, f->path, strlen(f->path));
        }
        static const size_t cuts[] = {0, 1, 4, 30, 100};
        for (size_t i = 0; i < countof(cuts); i++) {
            file_write(f, f->data, cuts[i]);
            expect_refused(k, name, STATUS_CORRUPT, f->path);
            file_write(f, f->data, f->size - 1 - cuts[i]);
            expect_refused(k, name, STATUS_CORRUPT, f->path);
        }
        file_write(f, f->data, f->size);
        kit_reopen(k, (uint64_t)64 * KIT_MIB);
    }
    assert_int_equal(unlink(f->path), 0);
    expect_refused(k, name, STATUS_CORRUPT, f->path);
    file_write(f, f->data, f->size);
}

static void damage_is_told(void **state)
{
    static struct file f;
    struct kit *k = *state;
    int memory = noise(1);
    struct digest a = kit_put_all(k, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    kit_file(k, ".manifest", nullptr, f.path);
    damage_all(k, &a, &f);
    kit_file(k, ".chunks", nullptr, f.path);
    damage_all(k, &a, &f);
    kit_expect(k, &a, "a", memory);
    (void)close(memory);
}

/* A damaged manifest is found when the store is opened, too, and does not harm the others. */
static void a_store_opens_with_a_damaged_manifest(void **state)
{
    static struct file f;
    struct kit *k = *state;
    struct errmsg msg = {""};
    struct digest a = kit_put_all(k, "a", noise(1));
    kit_file(k, ".manifest", nullptr, f.path);
    int memory = noise(2);
    struct digest b = kit_put_all(k, "b", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    file_read(&f);
    f.data[f.size / 2] ^= 1;
    file_write(&f, f.data, f.size);
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    expect_refused(k, &a, STATUS_CORRUPT, f.path);
    kit_expect(k, &b, "b", memory);
    assert_true(status_is_ok(snapshot_store_delete(k->store, &a, &msg)));
    assert_int_equal(kit_files(k, ".manifest"), 1);
    (void)close(memory);
}

/* What two snapshots share spoils neither the next one nor the next opening. */
static void a_damaged_chunk_is_written_anew(void **state)
{
    static struct file f;
    struct kit *k = *state;
    struct errmsg msg = {""};
    int memory = noise(1);
    struct digest a = kit_put_all(k, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    kit_file(k, ".chunks", nullptr, f.path);
    (void)kit_put_all(k, "b", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    file_read(&f);
    f.data[f.size / 2] ^= 1;
    file_write(&f, f.data, f.size);
    assert_int_equal(snapshot_store_verify(k->store, &a, nullptr, &msg).code, STATUS_CORRUPT);
    struct digest c = kit_put_all(k, "c", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    kit_expect(k, &c, "c", memory);
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    kit_expect(k, &c, "c", memory);
    assert_int_equal(snapshot_store_verify(k->store, &a, nullptr, &msg).code, STATUS_CORRUPT);
    (void)close(memory);
}

static void exchanged_files_do_not_open(void **state)
{
    static struct file a, b;
    static const char *const suffixes[] = {".manifest", ".chunks"};
    struct kit *k = *state;
    struct digest names[2] = {kit_put_all(k, "a", noise(1))};
    char chunks[PATH_BYTES];
    kit_file(k, ".manifest", nullptr, a.path);
    kit_file(k, ".chunks", nullptr, chunks);
    names[1] = kit_put_all(k, "b", noise(2));
    for (size_t i = 0; i < 2; i++) {
        kit_file(k, suffixes[i], a.path, b.path);
        file_read(&a);
        file_read(&b);
        file_write(&a, b.data, b.size);
        file_write(&b, a.data, a.size);
        expect_refused(k, &names[0], STATUS_CORRUPT, a.path);
        expect_refused(k, &names[1], STATUS_CORRUPT, b.path);
        file_write(&a, a.data, a.size);
        file_write(&b, b.data, b.size);
        memcpy(a.path, chunks, sizeof chunks);
    }
    /* Chunks exchanged within their file are of equal length here. */
    enum { CHUNK_ROOM = KIT_CHUNK + 4096 };
    static uint8_t first[CHUNK_ROOM];
    file_read(&a);
    memcpy(first, a.data + 4096, CHUNK_ROOM);
    memmove(a.data + 4096, a.data + 4096 + CHUNK_ROOM, a.size - 4096 - CHUNK_ROOM);
    memcpy(a.data + 4096 + CHUNK_ROOM, first, a.size - 4096 - CHUNK_ROOM);
    file_write(&a, a.data, a.size);
    expect_refused(k, &names[0], STATUS_CORRUPT, a.path);
}

/* A manifest of an earlier time: under its old name it is a leftover, under the new one CORRUPT. */
static void an_earlier_snapshot_does_not_come_back(void **state)
{
    static struct file old, now;
    struct kit *k = *state;
    struct digest a = kit_put_all(k, "a", noise(1));
    kit_file(k, ".manifest", nullptr, old.path);
    file_read(&old);
    int memory = noise(2);
    (void)kit_put_all(k, "a", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    file_write(&old, old.data, old.size);
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    assert_int_equal(access(old.path, F_OK), -1);
    kit_expect(k, &a, "a", memory);
    kit_file(k, ".manifest", nullptr, now.path);
    file_write(&now, old.data, old.size);
    expect_refused(k, &a, STATUS_CORRUPT, now.path);
    (void)close(memory);
}

/* The index: damage is told from another secret; on request the store begins anew. */
static void an_index_that_cannot_be_used_is_told(void **state)
{
    static struct file f;
    struct kit *k = *state;
    struct errmsg msg = {""};
    (void)kit_put_all(k, "a", noise(1));
    snapshot_store_close(k->store);
    k->store = nullptr;
    (void)snprintf(f.path, sizeof f.path, "%s/index", k->path);
    file_read(&f);

    (void)snprintf(k->secret.id, sizeof k->secret.id, "test-2");
    assert_int_equal(kit_open(k, KIT_MIB, false, &msg).code, STATUS_DENIED);
    assert_memory_equal(msg.text, f.path, strlen(f.path));
    assert_non_null(strstr(msg.text, "/index: encrypted with a different secret than test-2"));
    (void)snprintf(k->secret.id, sizeof k->secret.id, "test-1");
    k->secret.bytes[31] ^= 1; /* The same name, another secret: not told from damage. */
    assert_int_equal(kit_open(k, KIT_MIB, false, &msg).code, STATUS_CORRUPT);
    k->secret.bytes[31] ^= 1;
    for (size_t at = 0; at < f.size; at += f.size / 16) {
        f.data[at] ^= 1;
        file_write(&f, f.data, f.size);
        f.data[at] ^= 1;
        assert_false(status_is_ok(kit_open(k, KIT_MIB, false, &msg)));
        assert_memory_equal(msg.text, f.path, strlen(f.path));
        file_write(&f, f.data, at);
        assert_int_equal(kit_open(k, KIT_MIB, false, &msg).code, STATUS_CORRUPT);
    }

    msg.text[0] = '\0';
    assert_true(status_is_ok(kit_open(k, (uint64_t)64 * KIT_MIB, true, &msg)));
    assert_memory_equal(msg.text, f.path, strlen(f.path));
    assert_int_equal(kit_disk_bytes(k), 0);
    int memory = noise(3);
    struct digest b = kit_put_all(k, "b", fcntl(memory, F_DUPFD_CLOEXEC, 0));
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    kit_expect(k, &b, "b", memory);
    (void)close(memory);
}

/* Nothing of the content, the function or the key can be read. */
static void the_disk_tells_nothing(void **state)
{
    static const char content[] = "a secret that was in the memory";
    static const char *const words[] = {content, "thumbnail", "node-1", "6.1.0-18", "revision-x"};
    static const char *const suffixes[] = {".manifest", ".chunks", "index"};
    static struct file f;
    struct kit *k = *state;
    int memory = noise(1);
    assert_int_equal(pwrite(memory, content, sizeof content, 100), (ssize_t)sizeof content);
    (void)kit_put_all(k, "revision-x", memory);
    for (size_t i = 0; i < countof(suffixes); i++) {
        kit_file(k, suffixes[i], nullptr, f.path);
        file_read(&f);
        for (size_t n = 0; n < countof(words); n++) {
            assert_null(memmem(f.data, f.size, words[n], strlen(words[n])));
        }
    }
}

/* What others put into the folder stays, and is not followed. */
static void foreign_files_are_left_alone(void **state)
{
    static struct file f;
    struct kit *k = *state;
    char path[PATH_BYTES];
    text_put(&k->folder, "snapshots/README", "not ours");
    text_put(&k->folder, "snapshots/0123456789abcdef0123456789abcdef.txt", "nor this");
    text_put(&k->folder, "snapshots/0123456789abcdef0123456789abcdef.chunks", "a leftover");
    text_put(&k->folder, "outside", "far away");
    link_put(&k->folder, "snapshots/0123456789abcdef0123456789abcdef.manifest", "../outside");
    kit_reopen(k, (uint64_t)64 * KIT_MIB);
    assert_true(file_is(&k->folder, "snapshots/README"));
    assert_true(file_is(&k->folder, "snapshots/0123456789abcdef0123456789abcdef.txt"));
    assert_false(file_is(&k->folder, "snapshots/0123456789abcdef0123456789abcdef.chunks"));
    assert_false(file_is(&k->folder, "snapshots/0123456789abcdef0123456789abcdef.manifest"));
    assert_true(file_is(&k->folder, "outside"));

    struct digest a = kit_put_all(k, "a", noise(1));
    kit_file(k, ".chunks", nullptr, f.path);
    file_read(&f);
    folder_path(&k->folder, "outside", path);
    assert_int_equal(rename(f.path, path), 0);
    assert_int_equal(symlink("../outside", f.path), 0);
    expect_refused(k, &a, STATUS_CORRUPT, f.path);
}

int main(void)
{
#define DAMAGE_TEST(f) cmocka_unit_test_setup_teardown(f, kit_setup, kit_teardown)
    const struct CMUnitTest tests[] = {
        DAMAGE_TEST(damage_is_told),
        DAMAGE_TEST(a_store_opens_with_a_damaged_manifest),
        DAMAGE_TEST(a_damaged_chunk_is_written_anew),
        DAMAGE_TEST(exchanged_files_do_not_open),
        DAMAGE_TEST(an_earlier_snapshot_does_not_come_back),
        DAMAGE_TEST(an_index_that_cannot_be_used_is_told),
        DAMAGE_TEST(the_disk_tells_nothing),
        DAMAGE_TEST(foreign_files_are_left_alone),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
