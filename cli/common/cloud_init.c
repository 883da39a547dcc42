#include "cli/common/cloud_init.h"

#include "cli/common/cli.h"
#include "cli/common/programs.h"
#include "common/base64.h"
#include "common/fault_kind.h"

#include <stdcountof.h>
#include <string.h>

/* With the token, the script must fit the 16 KiB that EC2 allows for user data. */
enum { KEY_BYTES_MAX = 8 << 10, URL_BYTES_MAX = 1024, ARMOR_LINE_BYTES = 48 };

#define KEY_BEGIN "-----BEGIN PGP PUBLIC KEY BLOCK-----"
#define KEY_END "-----END PGP PUBLIC KEY BLOCK-----"
#define KEY_PATH "/etc/apt/keyrings/skep.asc"
#define DELIMITER "SKEP_END"
#define ALNUM "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789"

static bool is_given(const char *text)
{
    return text != nullptr && text[0] != '\0';
}

static bool consists_of(const char *text, const char *allowed)
{
    return text[strspn(text, allowed)] == '\0';
}

static struct status terminate(struct buffer *b)
{
    TRY(buffer_append(b, "", 1));
    b->size--;
    return status_ok();
}

/* ---- The repository's key ---- */

/* The first byte of a public-key packet, in the old and the new format (RFC 4880, 4.2). */
static bool is_binary_key(struct bytes b)
{
    return b.size > 0 && ((b.data[0] & 0xFC) == 0x98 || b.data[0] == 0xC6);
}

static bool is_armored_key(const char *text)
{
    return strncmp(text, KEY_BEGIN, strlen(KEY_BEGIN)) == 0 && strstr(text, KEY_END) != nullptr &&
           strstr(text, "PRIVATE KEY") == nullptr && strstr(text, DELIMITER) == nullptr;
}

static struct status armor(struct bytes key, struct buffer *out)
{
    TRY(buffer_printf(out, KEY_BEGIN "\n\n"));
    for (size_t at = 0; at < key.size; at += ARMOR_LINE_BYTES) {
        char line[BASE64_TEXT_BYTES(ARMOR_LINE_BYTES)];
        const size_t size = key.size - at < ARMOR_LINE_BYTES ? key.size - at : ARMOR_LINE_BYTES;
        (void)base64_format(bytes_of(key.data + at, size), BASE64_STANDARD, line);
        TRY(buffer_printf(out, "%s\n", line));
    }
    return buffer_printf(out, KEY_END "\n");
}

struct status cloud_init_key_read(const char *path, struct buffer *out, struct errmsg *msg)
{
    struct buffer file = {};
    struct status s = input_read(path, KEY_BYTES_MAX, &file, msg);
    const struct bytes key = bytes_of(file.data, file.size);
    if (status_is_ok(s)) {
        s = is_binary_key(key) ? armor(key, out) : buffer_append(out, key.data, key.size);
    }
    buffer_close(&file);
    TRY(status_prefix(msg, s, "--apt-key"));
    TRY(terminate(out));
    return is_armored_key((const char *)out->data)
               ? status_ok()
               : status_fail(msg, STATUS_INVALID,
                             "--apt-key: %.200s is not a public OpenPGP key; write one with "
                             "gpg --export",
                             path);
}

/* ---- The script ---- */

static bool is_url(const char *text)
{
    static const char *const schemes[] = {"http://", "https://", "file:/"};
    bool known = false;
    for (size_t i = 0; i < countof(schemes); i++) {
        const size_t size = strlen(schemes[i]);
        known = known || (strncmp(text, schemes[i], size) == 0 && text[size] != '\0');
    }
    return known && strlen(text) <= URL_BYTES_MAX && consists_of(text, ALNUM "-._~:/@%+=,[]");
}

static bool is_directory_url(const char *url)
{
    return url[strlen(url) - 1] == '/';
}

static struct status archive_check(const struct cloud_init *c, struct errmsg *msg)
{
    if (!is_given(c->archive_url)) {
        return is_given(c->archive_sha256)
                   ? status_fail(msg, STATUS_INVALID, "--archive-sha256 needs --archive-url")
                   : status_ok();
    }
    if (is_given(c->apt_url)) {
        return status_fail(msg, STATUS_INVALID, "give --archive-url or --apt-url, not both");
    }
    if (!is_url(c->archive_url)) {
        return status_fail(msg, STATUS_INVALID,
                           "--archive-url: give an http://, https:// or file:/ URL, with special "
                           "characters percent-encoded");
    }
    if (!is_given(c->archive_sha256)) {
        return strncmp(c->archive_url, "http://", strlen("http://")) != 0
                   ? status_ok()
                   : status_fail(msg, STATUS_INVALID,
                                 "--archive-url: without https, give --archive-sha256");
    }
    if (strlen(c->archive_sha256) != 64 ||
        !consists_of(c->archive_sha256, "0123456789abcdefABCDEF")) {
        return status_fail(msg, STATUS_INVALID, "--archive-sha256: give 64 hexadecimal digits");
    }
    return is_directory_url(c->archive_url)
               ? status_fail(msg, STATUS_INVALID,
                             "--archive-sha256 fits one file, so --archive-url must name that file")
               : status_ok();
}

struct status cloud_init_check(const struct cloud_init *c, struct errmsg *msg)
{
    uint32_t faults;
    if (c->allow_faults != nullptr) {
        TRY(status_prefix(msg, fault_set_parse(c->allow_faults, &faults, msg), "--allow-faults"));
        if (!consists_of(c->allow_faults, ALNUM ".,")) {
            return status_fail(msg, STATUS_INVALID,
                               "--allow-faults: give a comma list without spaces");
        }
    }
    TRY(archive_check(c, msg));
    if (is_given(c->apt_url) != is_given(c->apt_key)) {
        return status_fail(msg, STATUS_INVALID, "give both --apt-url and --apt-key, or neither");
    }
    if (!is_given(c->apt_url)) {
        return status_ok();
    }
    if (!is_url(c->apt_url)) {
        return status_fail(msg, STATUS_INVALID,
                           "--apt-url: give an http://, https:// or file:/ URL, with special "
                           "characters percent-encoded");
    }
    if (!is_armored_key(c->apt_key)) {
        return status_fail(msg, STATUS_INVALID, "--apt-key: not a public OpenPGP key");
    }
    return !is_given(c->build) || consists_of(c->build, ALNUM ".+~:-")
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "the cluster's build is not a package version");
}

/* At first boot the network may be late, and another apt may hold the lock. */
static struct status install_format(const struct cloud_init *c, struct buffer *out)
{
    const char *equals = is_given(c->build) ? "=" : "", *build = is_given(c->build) ? c->build : "";
    return buffer_printf(
        out,
        "install -d -m 0755 /etc/apt/keyrings\n"
        "cat > " KEY_PATH " <<'" DELIMITER "'\n%s%s" DELIMITER "\n"
        "echo 'deb [signed-by=" KEY_PATH "] %s ./' > /etc/apt/sources.list.d/skep.list\n"
        "export DEBIAN_FRONTEND=noninteractive\n"
        "tries=0\n"
        "until apt-get update; apt-get install -y --allow-downgrades skep%s%s skep-agent%s%s; do\n"
        "    tries=$((tries + 1))\n"
        "    [ \"$tries\" -lt 30 ] || exit 1\n"
        "    sleep 10\n"
        "done\n",
        c->apt_key, c->apt_key[strlen(c->apt_key) - 1] == '\n' ? "" : "\n", c->apt_url, equals,
        build, equals, build);
}

/* S3 reads a plus sign in a path as a space. */
static struct status archive_format(const struct cloud_init *c, struct buffer *out,
                                    struct errmsg *msg)
{
    TRY(buffer_printf(out, "url='%s", c->archive_url));
    if (is_directory_url(c->archive_url)) {
        if (!is_given(c->build) || !consists_of(c->build, ALNUM ".+~:-")) {
            return status_fail(msg, STATUS_INVALID,
                               "the leader names no build; give --archive-url the archive itself");
        }
        TRY(buffer_printf(out, "skep-"));
        for (const char *at = c->build; *at != '\0'; at++) {
            TRY(*at == '+' ? buffer_printf(out, "%%2B") : buffer_append(out, at, 1));
        }
        TRY(buffer_printf(out, "-linux-'\"$(uname -m)\"'.tar.gz"));
    }
    const bool pinned = is_given(c->archive_sha256);
    return buffer_printf(out,
                         "'\n"
                         "fetch() { curl -fsSLg --proto-redir =https --retry 30 --retry-delay 10 "
                         "--retry-all-errors -o \"$2\" \"$1\"; }\n"
                         "cd \"$(mktemp -d /var/tmp/skep.XXXXXX)\"\n"
                         "fetch \"$url\" archive\n"
                         "%s%s%s\n"
                         "echo \"$(head -c 64 sum)  archive\" | sha256sum -c -\n"
                         "tar -x -z -f archive --no-same-owner\n"
                         "sh skep/install\n"
                         "rm -rf \"$PWD\"\n"
                         "cd /\n",
                         pinned ? "echo " : "fetch \"$url.sha256\" sum",
                         pinned ? c->archive_sha256 : "", pinned ? " > sum" : "");
}

struct status cloud_init_format(const struct cloud_init *c, struct buffer *out, struct errmsg *msg)
{
    TRY(cloud_init_check(c, msg));
    if (!is_given(c->token) || !consists_of(c->token, ALNUM "-_.")) {
        return status_fail(msg, STATUS_INVALID, "the cluster sent no join token");
    }
    TRY(buffer_printf(out, "#!/bin/sh\n"
                           "# Joins this machine to a Skep cluster. The token below is a secret.\n"
                           "set -eu\n"
                           "umask 022\n"));
    TRY(is_given(c->apt_url) ? install_format(c, out) : status_ok());
    TRY(is_given(c->archive_url) ? archive_format(c, out, msg) : status_ok());
    /* Before the join, since a node gets builds as soon as it is ready. */
    if (is_given(c->apt_url) || is_given(c->archive_url)) {
        TRY(buffer_printf(out, "sh <<'" DELIMITER "' || true\n%s" DELIMITER "\n",
                          program_build_tools));
    }
    TRY(buffer_printf(out, "mkdir -p /etc/skep\n"));
    if (c->allow_faults != nullptr) {
        TRY(buffer_printf(out, "echo 'OPTIONS=--allow-faults %s' > /etc/skep/join.env\n",
                          c->allow_faults));
    }
    TRY(buffer_printf(out,
                      "install -m 0600 /dev/null /etc/skep/join.token.new\n"
                      "echo '%s' > /etc/skep/join.token.new\n"
                      "mv /etc/skep/join.token.new /etc/skep/join.token\n"
                      "systemctl start --no-block skep-join.service\n",
                      c->token));
    return terminate(out);
}
