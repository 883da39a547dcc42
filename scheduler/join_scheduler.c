#include "scheduler/join_scheduler.h"

#include "common/config/config.h"
#include "common/folders.h"
#include "common/join/join_config.h"
#include "common/join/join_data.h"
#include "common/pki/pki.h"
#include "common/seal/keys_file.h"
#include "common/seal/wrap.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

/* The key of another authority, left from before, would sign what nobody accepts. This cluster's
 * comes once the scheduler is a member. */
static struct status remove_other_ca_key(const char *folder, const char *ca_pem, struct errmsg *msg)
{
    AUTO_UNPIN struct folders_pin pin;
    TRY(folders_pin(&pin, folder, msg));
    char path[sizeof pin.path + 8], *key = nullptr;
    (void)snprintf(path, sizeof path, "%s/ca.key", pin.path);
    struct status s = pki_read(path, true, &key, nullptr);
    if (status_is_ok(s)) {
        s = pki_ca_check(ca_pem, key, (int64_t)time(nullptr), nullptr);
        pki_key_free(key);
    }
    if (!status_is_ok(s) && unlink(path) != 0 && errno != ENOENT) {
        return status_fail(msg, status_from_errno(errno), "remove %s: %s", path, strerror(errno));
    }
    return status_ok();
}

static struct status write_all(struct config_edit *e, const struct join_options *o,
                               const char *data, const struct join_result *r, struct errmsg *msg)
{
    char folder[CONFIG_PATH_BYTES_MAX + 8];
    (void)snprintf(folder, sizeof folder, "%s/pki", data);
    TRY(join_result_write(r, folder, msg));
    if (r->ca_key_pem == nullptr) {
        TRY(remove_other_ca_key(folder, r->ca_pem, msg));
    }
    if (r->keys.size > 0) {
        (void)snprintf(folder, sizeof folder, "%s/keys", data);
        TRY(keys_file_write(folder, bytes_of(r->keys.data, r->keys.size), msg));
    }
    TRY(join_config_scheduler(e, data, o->address, o->cluster_key, r, msg));
    return config_edit_write(e, msg);
}

static struct status join_with(struct config_edit *e, const struct join_options *o,
                               const struct pki_token *token, const char *data, struct errmsg *msg)
{
    if (strcmp(config_edit_get(e, "advertise"), o->address) == 0 &&
        join_data_repeats(data, o->config_out, token, o->name)) {
        return status_ok();
    }
    struct join_result result;
    const struct join_request request = {
        .token = token, .role = ROLE_SCHEDULER, .name = o->name, .address = o->address};
    TRY(join_run(&request, &result, msg));
    struct status s = write_all(e, o, data, &result, msg);
    s = status_is_ok(s) ? join_data_finish(data, token, msg) : s;
    if (status_is_ok(s)) {
        (void)printf("joined %s as scheduler %s; configuration in %s\nstart it, then: skep cluster "
                     "add %s --address %s\n",
                     result.identity.cluster.text, o->name, o->config_out, o->name, o->address);
        config_edit_tell(e);
        if (result.keys.size > 0 && !join_config_names_key(e)) {
            (void)printf("but first configure the cluster key: seal: {cluster_key: file:PATH}, or "
                         "join with --cluster-key\n");
        }
    }
    join_result_close(&result);
    return s;
}

struct status join_scheduler(const struct join_options *o, struct errmsg *msg)
{
    struct name name;
    TRY(name_parse("--name", o->name, strlen(o->name), &name, msg));
    TRY(status_prefix(msg, address_check(o->address, 1, msg), "--address"));
    if (o->cluster_key != nullptr) {
        TRY(status_prefix(msg, cluster_key_check(o->cluster_key, msg), "--cluster-key"));
    }
    TRY(folders_make(o->data, msg));
    TRY(folders_make_above(o->config_out, msg));
    char *data = realpath(o->data, nullptr);
    if (data == nullptr) {
        return status_fail(msg, status_from_errno(errno), "%s: %s", o->data, strerror(errno));
    }
    /* Before the token is used up: a file that cannot be changed is no place for what it gives. */
    struct config_edit *e = nullptr;
    struct status s = config_edit_open(&e, o->config_out, msg);
    if (status_is_ok(s)) {
        struct pki_token token = {.addresses_count = 0};
        s = join_token_read(o->token_file, &token, msg);
        s = status_is_ok(s) ? join_with(e, o, &token, data, msg) : s;
        pki_token_close(&token);
        config_edit_close(e);
    }
    free(data);
    return s;
}
