#include "cli/remote/host_facts.h"

#include "common/hash.h"
#include "common/pki/pki.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

const char *const package_names[PACKAGES] = {"skep", "skep-scheduler", "skep-agent",
                                             "libskep-runner-dev"};

const char HOST_FACTS_SCRIPT[] =
    "export LC_ALL=C\n"
    "value() { sed -n \"s/^$1: *//p\" \"$config\" | sed 's/ *#.*//; s/[\"'\\'']//g; s/ *$//;q'; }\n"
    "echo \"time=$(date +%s)\"\n"
    "echo \"identity=$(cat /proc/sys/kernel/random/boot_id) $(uname -n)\"\n"
    "echo \"$SSH_CONNECTION\" | { read -r _ _ address _; echo \"address=$address\"; }\n"
    "echo \"system=$(. /etc/os-release && echo \"$ID $VERSION_ID\")\"\n"
    "command -v apt-get >/dev/null && echo \"architecture=$(dpkg --print-architecture)\"\n"
    "[ -d /run/systemd/system ] && echo systemd=1\n"
    "df -Pk /var/lib | { read -r _; read -r _ _ _ free _; echo \"free=$free\"; }\n"
    "sed -n 's/^ *[0-9]*: [0-9A-F]*:\\([0-9A-F]*\\) [0-9A-F:]* 0A .*/listens=\\1/p' \\\n"
    "    /proc/net/tcp /proc/net/tcp6\n"
    "echo \"machine=$(uname -m)\"\n"
    "echo \"libc=$(getconf GNU_LIBC_VERSION)\"\n"
    "[ -e " UNVERIFIED_FILE " ] && echo \"unverified=$(cat " UNVERIFIED_FILE ")\"\n"
    "for python in /usr/bin/python3 /usr/bin/python3.[1-9][0-9]; do\n"
    "    $python -ISc 'import sys; sys.exit(sys.version_info < (3, 10))' && echo python=1 && "
    "break\n"
    "done 2>/dev/null\n"
    "current=$(readlink -e " RELEASES "/current)\n"
    "echo kept=$(ls -t " RELEASES " 2>/dev/null | grep '^[0-9]')\n"
    "sed -n 's/^Skep-Cluster-Version: /kept_reads=/p' \"" RELEASES "/$1/RELEASE\" 2>/dev/null\n"
    "[ -n \"$current\" ] && echo \"archive=${current##*/}\" ||\n"
    "dpkg-query -W -f '${Package} ${db:Status-Status} ${Version}\\n' 'skep*' 'libskep*' |\n"
    "while read -r package state version; do\n"
    "    case $state in\n"
    "    not-installed | config-files) continue ;;\n"
    "    installed) echo \"$package=$version\" ;;\n"
    "    *) echo \"$package=broken\" ;;\n"
    "    esac\n"
    "done\n"
    "data=/var/lib/skep/scheduler\n"
    "for role in scheduler agent web; do\n"
    "    config=/etc/skep/$role.yaml.left\n"
    "    [ ! -f \"$config\" ] || echo \"$role.left=$(value cluster)\"\n"
    "    config=/etc/skep/$role.yaml\n"
    "    [ -f \"$config\" ] || continue\n"
    "    [ $role = scheduler ] && data=$(value data)\n"
    "    echo \"$role.name=$(value id)$(value name)\"\n"
    "    echo \"$role.cluster=$(value cluster)\"\n"
    "    echo \"$role.ca=$(tr -d '\\n' <\"$(value ca)\")\"\n"
    "    echo \"$role.cert=$(tr '\\n' '|' <\"$(value cert)\")\"\n"
    "    [ ! -s \"$(value ca_key)\" ] || echo ca_key=1\n"
    "    value allow_unencrypted | grep -qixE 'yes|true|on' && echo allows_unencrypted=1\n"
    "    address=$(value advertise)\n"
    "    echo \"$role.advertise=$address\"\n"
    "    grep -B1 'host LOCAL' /proc/net/fib_trie | grep -qwF -e \"${address%:*}\" ||\n"
    "        echo $role.lacks_address=1\n"
    "    systemctl is-active -q skep-$role || continue\n"
    "    echo $role.active=1\n"
    "    case $(readlink \"/proc/$(systemctl show -p MainPID --value skep-$role)/exe\") in\n"
    "    *' (deleted)') echo $role.stale=1 ;;\n"
    "    \"${current:-/usr}\"/bin/*) ;;\n"
    "    /usr/bin/skep-* | " RELEASES "/*) echo $role.stale=1 ;;\n"
    "    esac\n"
    "done\n"
    "ls \"$data/raft\" | grep -q '^metadata' && echo log=1\n"
    "echo end=1\n";

uint64_t host_facts_ca(const char *pem, size_t size)
{
    uint64_t hash = HASH_FNV1A;
    for (size_t i = 0; i < size; i++) {
        hash = strchr(" \t\r\n", pem[i]) != nullptr ? hash : hash_fnv1a(hash, pem + i, 1);
    }
    return hash == HASH_FNV1A ? 0 : hash;
}

/* One KEY=VALUE line; value is cut to FACT_BYTES, and whole is all of it. */
struct fact_line {
    char key[FACT_BYTES], value[FACT_BYTES];
    const char *whole;
    size_t whole_size;
};

static void text_take(const struct fact_line *l, const char *key, const char *wanted,
                      char out[FACT_BYTES])
{
    if (strcmp(key, wanted) == 0) {
        memcpy(out, l->value, FACT_BYTES);
    }
}

/* The script has replaced each newline with a bar. */
static void certificate_take(const struct fact_line *l, struct identity *out)
{
    char pem[4096];
    (void)snprintf(pem, sizeof pem, "%.*s", (int)l->whole_size, l->whole);
    for (char *bar = strchr(pem, '|'); bar != nullptr; bar = strchr(bar, '|')) {
        *bar = '\n';
    }
    if (!status_is_ok(pki_identity_of(pem, out, nullptr))) {
        *out = (struct identity){.not_after_s = 0};
    }
}

static void role_take(const struct fact_line *l, size_t role, struct role_facts *f)
{
    size_t prefix = strlen(host_roles[role].name);
    if (strcmp(l->key, "listens") == 0 && strtoul(l->value, nullptr, 16) == host_roles[role].port) {
        f->port_in_use = true;
    }
    if (strncmp(l->key, host_roles[role].name, prefix) != 0) {
        return;
    }
    const char *key = l->key + prefix;
    text_take(l, key, ".name", f->name);
    text_take(l, key, ".cluster", f->cluster);
    f->ca = strcmp(key, ".ca") == 0 ? host_facts_ca(l->whole, l->whole_size) : f->ca;
    text_take(l, key, ".left", f->left);
    if (strcmp(key, ".advertise") == 0) {
        (void)snprintf(f->advertise, sizeof f->advertise, "%.*s", (int)l->whole_size, l->whole);
    }
    if (strcmp(key, ".cert") == 0) {
        certificate_take(l, &f->certificate);
    }
    f->lacks_address |= strcmp(key, ".lacks_address") == 0;
    f->active |= strcmp(key, ".active") == 0;
    f->stale |= strcmp(key, ".stale") == 0;
}

static void line_take(const struct fact_line *l, struct host_facts *f)
{
    text_take(l, l->key, "identity", f->identity);
    text_take(l, l->key, "address", f->address);
    text_take(l, l->key, "system", f->system);
    text_take(l, l->key, "architecture", f->architecture);
    text_take(l, l->key, "machine", f->machine);
    text_take(l, l->key, "libc", f->libc);
    text_take(l, l->key, "kept", f->kept);
    f->kept_reads = strcmp(l->key, "kept_reads") == 0 ? (unsigned)strtoul(l->value, nullptr, 10)
                                                      : f->kept_reads;
    f->has_archive |= strcmp(l->key, "archive") == 0;
    f->has_python |= strcmp(l->key, "python") == 0;
    f->allows_unencrypted |= strcmp(l->key, "allows_unencrypted") == 0;
    if (strcmp(l->key, "unverified") == 0) {
        f->unverified = true;
        (void)snprintf(f->gpus_before, sizeof f->gpus_before, "%.*s", FACT_BYTES - 1, l->value);
    }
    f->systemd |= strcmp(l->key, "systemd") == 0;
    f->has_log |= strcmp(l->key, "log") == 0;
    f->has_ca_key |= strcmp(l->key, "ca_key") == 0;
    f->time_s = strcmp(l->key, "time") == 0 ? strtoull(l->value, nullptr, 10) : f->time_s;
    f->free_kib = strcmp(l->key, "free") == 0 ? strtoull(l->value, nullptr, 10) : f->free_kib;
    for (size_t i = 0; i < PACKAGES; i++) {
        text_take(l, l->key, package_names[i], f->installed[i]);
        text_take(l, l->key, "archive", f->installed[i]);
    }
    for (size_t role = 0; role < HOST_ROLES; role++) {
        role_take(l, role, &f->roles[role]);
    }
}

struct status host_facts_parse(const char *text, struct host_facts *out, struct errmsg *msg)
{
    struct host_facts f = {.time_s = 0};
    bool whole = false;
    for (const char *at = text; *at != '\0'; at += strspn(at, "\n")) {
        size_t size = strcspn(at, "\n"), key_size = strcspn(at, "=\n");
        if (key_size < size && key_size < FACT_BYTES) {
            struct fact_line l = {.whole = at + key_size + 1, .whole_size = size - key_size - 1};
            memcpy(l.key, at, key_size);
            memcpy(l.value, l.whole, l.whole_size < FACT_BYTES ? l.whole_size : FACT_BYTES - 1);
            line_take(&l, &f);
            whole = strcmp(l.key, "end") == 0;
        }
        at += size;
    }
    if (!whole) {
        return status_fail(msg, STATUS_INVALID,
                           "the host's answer is incomplete; does the login run a POSIX shell?");
    }
    *out = f;
    return status_ok();
}
