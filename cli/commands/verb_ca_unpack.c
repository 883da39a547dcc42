/* skep ca unpack: turns a recovery file into the files that other commands take. */
#include "cli/common/cli.h"
#include "cli/host/host.h"
#include "cli/host/host_address.h"
#include "cli/host/recovery_file.h"

#include "common/folders.h"
#include "common/mem.h"

#include <errno.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>

enum { EMERGENCY_VALID_S = 7 * 24 * 3600, PATH_BYTES = PATH_MAX + NAME_BYTES_MAX + 32 };

/* Keys of another cluster in the directory may be the only copy. */
static struct status key_write(const char *folder, const char *file, bool secret, const char *text,
                               struct errmsg *msg)
{
    char path[PATH_BYTES], *old = nullptr;
    (void)snprintf(path, sizeof path, "%s/%s", folder, file);
    struct status s = pki_read(path, false, &old, msg);
    bool same = status_is_ok(s) && strcmp(old, text) == 0;
    pki_key_free(old);
    if (s.code == STATUS_NOT_FOUND) {
        return pki_write(path, secret, text, msg);
    }
    TRY(s);
    return same ? s
                : status_fail(msg, STATUS_EXISTS, "%s exists and differs: choose another --dir",
                              path);
}

static struct status user_write(struct recovery_file *f, struct name *user, const char *folder,
                                struct context_config *contexts, struct errmsg *msg)
{
    char ca[PATH_BYTES], cert[PATH_BYTES], key[PATH_BYTES], *scheduler = f->scheduler;
    struct pki_token issued = {.addresses_count = 0};
    (void)snprintf(ca, sizeof ca, "%s/ca.crt", folder);
    (void)snprintf(cert, sizeof cert, "%s/%s/cert.pem", folder, user->text);
    (void)snprintf(key, sizeof key, "%s/%s/key.pem", folder, user->text);
    TRY(folders_make_above(cert, msg));
    struct status s = recovery_file_issue(f, ROLE_USER, user, EMERGENCY_VALID_S, &issued, msg);
    const struct pki_pair pair = {cert, key, issued.cert_pem, issued.key_pem};
    s = status_is_ok(s) ? pki_pair_write(&pair, msg) : s;
    pki_token_close(&issued);
    TRY(s);
    const struct context context = {.name = user->text,
                                    .schedulers = &scheduler,
                                    .schedulers_count = 1,
                                    .ca = ca,
                                    .cert = cert,
                                    .key = key};
    return context_put(contexts, &context, contexts->current == nullptr, msg);
}

static struct status unpack(const struct cli *cli, struct recovery_file *f,
                            struct context_config *contexts, struct errmsg *msg)
{
    char folder[PATH_MAX], path[PATH_BYTES];
    TRY(recovery_file_read(cli->args[0], f, msg));
    if (cli->options.address != nullptr) {
        struct host_address a;
        TRY(host_address_parse(cli->options.address, host_roles[HOST_SCHEDULER].port, &a, msg));
        (void)snprintf(f->scheduler, sizeof f->scheduler, "%.255s", a.text);
    }
    TRY(folders_make(cli->options.dir, msg));
    if (realpath(cli->options.dir, folder) == nullptr) {
        return status_fail(msg, STATUS_IO, "%s: %s", cli->options.dir, strerror(errno));
    }
    TRY(key_write(folder, "ca.crt", false, f->ca_cert, msg));
    TRY(key_write(folder, "ca.key", true, f->ca_key, msg));
    TRY(key_write(folder, "cluster.key", true, f->cluster_key, msg));
    for (size_t i = 0; i < f->users_count; i++) {
        TRY(user_write(f, &f->users[i], folder, contexts, msg));
    }
    (void)snprintf(path, sizeof path, "%s/contexts.yaml", folder);
    struct context_config *old = nullptr;
    bool foreign = status_is_ok(context_config_load(path, &old, nullptr)) &&
                   old->contexts_count > 0 && f->users_count > 0 &&
                   strcmp(old->contexts[0].name, f->users[0].text) != 0;
    context_config_close(old);
    return foreign ? status_fail(msg, STATUS_EXISTS, "%s has other contexts: choose another --dir",
                                 path)
                   : context_config_save(contexts, path, msg);
}

int verb_ca_unpack(struct cli *cli)
{
    if (cli->options.dir == nullptr) {
        return cli_usage("--dir DIR is required");
    }
    struct recovery_file f = {.users_count = 0};
    struct context_config *contexts = mem_must(context_config_new());
    struct errmsg msg = {.text = ""};
    struct status s = unpack(cli, &f, contexts, &msg);
    struct pair made[] = {{.key = "cluster", .value = f.cluster.text},
                          {.key = "dir", .value = cli->options.dir}};
    int code = status_is_ok(s)
                   ? output_done(cli, made, 2,
                                 "created ca.crt, ca.key, cluster.key and the break-glass "
                                 "users' contexts.yaml in %s; delete it after use",
                                 cli->options.dir)
                   : cli_fail(s, msg.text);
    context_config_close(contexts);
    recovery_file_close(&f);
    return code;
}
