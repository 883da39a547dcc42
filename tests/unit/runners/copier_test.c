/* The rules of COPY, and the environment of a step's command. Without root, all files get the
 * test's own user, and the checks of owners are left out. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdcountof.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "agent/runners/exec/command_setup.h"
#include "agent/runners/exec/copier.h"
#include "agent/runners/exec/copy_digest.h"
#include "common/cleanup.h"
#include "common/file.h"
#include "common/runner/copy_stream.h"
#include "common/runner/step_sandbox.h"

#include <limits.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>

#define WORDS(...)                                                                                 \
    ((struct exec_words){(const char *[]){__VA_ARGS__},                                            \
                         sizeof((const char *[]){__VA_ARGS__}) / sizeof(char *)})
#define COPY(...) request((struct exec_message){__VA_ARGS__})

static char top[PATH_MAX];
static struct buffer stream;

/* Runs the script in the destination's root, and compares the words of its output. */
static void expect(const char *script, const char *words)
{
    char command[2048], output[1024] = "";
    (void)snprintf(command, sizeof command,
                   "export LC_ALL=C; mkdir -p to; cd to; (%s) 2>&1 | xargs", script);
    FILE *f = popen(command, "re");
    assert_true(f != nullptr && fgets(output, sizeof output, f) != nullptr && pclose(f) == 0);
    output[strcspn(output, "\n")] = '\0';
    assert_string_equal(output, words);
}

static void owners_expect(const char *script, const char *words)
{
    if (geteuid() == 0) {
        expect(script, words);
    }
}

static int top_make(void **)
{
    const char *tmp = getenv("TMPDIR");
    (void)snprintf(top, sizeof top, "%s/skep-copier-XXXXXX", tmp != nullptr ? tmp : "/tmp");
    assert_true(mkdtemp(top) != nullptr && chdir(top) == 0);
    (void)umask(022);
    expect("mkdir -p usr/bin etc ../from; ln -s /usr/bin bin; echo app:x:7:8::/: >etc/passwd;"
           "cd ../from; mkdir -p bin app/sub proc; echo one >bin/uv; ln bin/uv bin/uvx;"
           "touch app/a.md app/.b.md app/sub/c.md app/sub/d proc/p; ln -s /../bin/uv app/link;"
           "chmod 4711 bin/uv; chmod 700 app/sub; touch -d @1000 bin/uv app/sub",
           "");
    owners_expect("chown 5:6 ../from/app/a.md", "");
    return 0;
}

static int top_remove(void **)
{
    expect("cd ..; rm -r to from", "");
    return chdir("/") == 0 ? rmdir(top) : -1;
}

/* Returns the error, or "". Takes the stream. */
static const char *request(struct exec_message m)
{
    static struct errmsg msg;
    char own[32];
    (void)snprintf(own, sizeof own, "%u:%u", geteuid(), getegid());
    m.op = m.op != nullptr ? m.op : "copy";
    m.from = m.arg.count > 0 ? "from" : "";
    m.user = geteuid() != 0 ? own : m.user != nullptr ? m.user : "";
    AUTO_CLOSE int root = open("to", O_RDONLY | O_CLOEXEC);
    AUTO_CLOSE int input = file_in_memory("stream", bytes_of(stream.data, stream.size));
    buffer_close(&stream);
    assert_int_equal(lseek(input, 0, SEEK_SET), 0);
    return status_is_ok(copier_run(&m, root, input, &msg)) ? "" : msg.text;
}

static void entry_add(const char *name, uint32_t mode, const char *content, const char *link)
{
    const struct copy_entry e = {name, mode, strlen(content), 2000, link};
    assert_true(status_is_ok(copy_stream_put(&stream, &e)) &&
                status_is_ok(buffer_append(&stream, content, e.size)));
}

static void a_tree_keeps_its_attributes_and_the_links_of_the_destination(void **)
{
    assert_string_equal(COPY(.arg = WORDS("/"), .path = "/"), "");
    expect("ls; readlink bin app/link; stat -c %a:%h:%Y usr/bin/uvx; stat -c %a:%Y app/sub",
           "app bin etc usr /usr/bin /../bin/uv 4711:2:1000 700:1000");
    owners_expect("stat -c %u:%g app/a.md", "5:6");
}

static void one_file_is_renamed_unless_the_destination_is_a_directory(void **)
{
    static const char *const paths[] = {"/bin", "/new/", "/other/name", "/etc/passwd"};
    for (size_t i = 0; i < countof(paths); i++) {
        assert_string_equal(COPY(.arg = WORDS("app/link"), .path = paths[i]), "");
    }
    expect("cat usr/bin/link new/link other/name etc/passwd", "one one one one");
    for (size_t i = 0; i < countof(paths); i++) {
        entry_add("link", S_IFREG | 0644, "two\n", nullptr);
        assert_string_equal(COPY(.single = 1, .path = paths[i]), "");
    }
    expect("cat usr/bin/link new/link other/name etc/passwd", "two two two two");
}

static void wildcards_and_excludes_select_files(void **)
{
    assert_string_equal(COPY(.arg = WORDS("/*/*.md", "a?p/sub", "none*"), .path = "/a"), "");
    assert_string_equal(
        COPY(.arg = WORDS("app"), .exclude = WORDS("*.md", "**/d", "!a.md"), .path = "/b"), "");
    expect("find a b | sort", "a a/.b.md a/a.md a/c.md a/d b b/a.md b/link b/sub b/sub/c.md");
}

static void new_files_and_parents_get_the_given_owner(void **)
{
    assert_string_equal(
        COPY(.arg = WORDS("app"), .path = "/usr/x/y", .user = "app", .has_mode = 1, .mode = 0750),
        "");
    assert_string_equal(COPY(.op = "mkdir", .path = "/bin/z", .user = "7"), "");
    expect("stat -c %a usr/x/y usr/x/y/sub usr/x/y/a.md usr/bin/z", "755 750 750 755");
    owners_expect("stat -c %u:%g usr usr/x usr/x/y/link usr/bin/z", "0:0 7:8 7:8 7:7");
    assert_true(geteuid() != 0 ||
                strstr(COPY(.path = "/", .user = "nobody"), "\"nobody\", which is not") != nullptr);
}

static void a_stream_has_directories_files_and_links(void **)
{
    entry_add("dev/null", S_IFREG | 0600, "skipped", nullptr);
    entry_add("d", S_IFDIR | 0711, "", nullptr);
    entry_add("d/f", S_IFREG | 0600, "text\n", nullptr);
    entry_add("d/g", S_IFREG | 0600, "", "d/f");
    entry_add("../l", S_IFLNK | 0777, "", "d/g");
    assert_string_equal(COPY(.path = "/"), "");
    expect("ls; cat l; stat -c %a:%Y d; stat -c %a:%h:%Y d/f",
           "bin d etc l usr text 711:2000 600:2:2000");
}

static void a_failure_names_its_path(void **)
{
    assert_string_equal(COPY(.arg = WORDS("/none"), .path = "/"),
                        "cannot copy /none: No such file or directory");
    assert_string_equal(COPY(.op = "mkdir", .path = "/etc/passwd/a"),
                        "cannot create /etc/passwd/a: Not a directory");
    entry_add("usr", S_IFREG, "", nullptr);
    assert_string_equal(COPY(.path = "/"), "cannot write /usr: Is a directory");
    entry_add("f", S_IFREG, "text", nullptr);
    stream.size--;
    assert_string_equal(COPY(.path = "/"), "cannot write /f: No data available");
    entry_add("f", S_IFCHR, "", nullptr);
    assert_string_equal(COPY(.path = "/"), "f is not a file, directory or link");
}

static void a_command_has_its_lists_within_those_of_the_runner(void **)
{
    const pid_t pid = fork();
    if (pid == 0) {
        const struct exec_message m = {
            .env = WORDS("PATH=/own", "A=1"), .cwd = "to", .user = geteuid() == 0 ? "54321:7" : ""};
        (void)clearenv();
        (void)setenv("PATH", "/packages:" STEP_OWN_LIST ":/gpu", 1);
        (void)setenv("PYTHONPATH", STEP_OWN_LIST ":/site", 1);
        (void)setenv("LD_LIBRARY_PATH", STEP_OWN_LIST, 1);
        const int out = open("to/out", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
        if (status_is_ok(command_setup(&m, nullptr))) {
            for (char **e = environ; *e != nullptr; e++) {
                (void)dprintf(out, "%s\n", *e);
            }
            (void)dprintf(out, "ID=%u:%u\n", getuid(), getgid());
        }
        _exit(0);
    }
    assert_int_equal(waitpid(pid, nullptr, 0), pid);
    expect("grep -v 'HOME\\|ID' out | sort", "A=1 PATH=/packages:/own:/gpu PYTHONPATH=/site");
    owners_expect("grep 'HOME\\|ID' out", "HOME=/ ID=54321:7");
}

struct sources_digest {
    char text[2 * SHA256_DIGEST_SIZE + 1];
};

static struct sources_digest digest_of_sources(const char *script, struct exec_words sources)
{
    struct sources_digest d = {""};
    char command[256];
    (void)snprintf(command, sizeof command, "cd ../from; %s", script);
    expect(command, "");
    const struct exec_message m = {
        .from = "from", .path = "", .arg = sources, .exclude = WORDS("*.log")};
    AUTO_CLOSE int output = file_in_memory("digest", bytes_of("", 0));
    assert_true(status_is_ok(copier_digest(&m, output, nullptr)));
    assert_int_equal(file_read_at(output, d.text, sizeof d.text, 0), 2 * SHA256_DIGEST_SIZE);
    return d;
}

static struct sources_digest digest_after(const char *script)
{
    return digest_of_sources(script, WORDS("app", "bin/u*"));
}

static void a_digest_changes_with_each_selected_file(void **)
{
    static const char *const changes[] = {
        "echo two >bin/uv", "chmod 755 bin/uv",       "touch bin/u",           "ln -sf uv app/link",
        "mkdir app/empty",  "mv app/sub/d app/sub/e", "mv app/sub/e app/e",    "chmod 750 app/sub",
        "chmod 700 app",    "ln -f app/e app/.b.md",  "rm app/e; mkdir app/e", "rm app/a.md"};
    struct sources_digest last = digest_after("true");
    for (size_t i = 0; i < countof(changes); i++) {
        const struct sources_digest next = digest_after(changes[i]);
        assert_string_not_equal(next.text, last.text);
        last = next;
    }
    if (geteuid() == 0) {
        assert_string_not_equal(digest_after("chown 9 app/sub/c.md").text, last.text);
    }
}

static void a_digest_ignores_times_inodes_and_other_files(void **)
{
    const struct sources_digest first = digest_after("true");
    assert_string_equal(digest_after("touch -d @5 bin/uv app app/sub").text, first.text);
    assert_string_equal(digest_after("touch app/a.log bin/other proc/q").text, first.text);
    assert_string_equal(digest_after("mv app old; cp -a old app").text, first.text);
}

static void a_digest_tells_one_match_from_several(void **)
{
    const struct sources_digest single = digest_of_sources("mkdir o; touch o/a", WORDS("o/*"));
    const struct sources_digest several = digest_of_sources("touch o/a.log", WORDS("o/*"));
    assert_string_not_equal(several.text, single.text);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, top_make, top_remove)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_tree_keeps_its_attributes_and_the_links_of_the_destination),
        TEST(one_file_is_renamed_unless_the_destination_is_a_directory),
        TEST(wildcards_and_excludes_select_files),
        TEST(new_files_and_parents_get_the_given_owner),
        TEST(a_stream_has_directories_files_and_links),
        TEST(a_failure_names_its_path),
        TEST(a_digest_changes_with_each_selected_file),
        TEST(a_digest_ignores_times_inodes_and_other_files),
        TEST(a_digest_tells_one_match_from_several),
        TEST(a_command_has_its_lists_within_those_of_the_runner),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
