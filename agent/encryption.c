/* When the node's code and images move into the vault (agent/artifact/vault.h), and what the
 * schedulers hear of that. */
#include "agent/agent_internal.h"

#include "agent/artifact/disk_probe.h"
#include "common/log.h"

#include <stdio.h>

static bool stores_are_idle(const struct agent *a)
{
    return code_store_is_idle(a->code) && image_store_is_idle(a->images);
}

/* Returns why the node's disk gets plaintext; NULL when it does not. Before a leader has spoken
 * nothing starts, so a prepared filesystem counts. */
static const char *why_plain(struct agent *a)
{
    struct agent_encryption_state *e = &a->encryption;
    const struct vault *v = &a->vault;
    if (e->moved || (v->mounted && repair_fault(a) != nullptr) || v->host_method != nullptr) {
        return nullptr;
    }
    if (e->key == CLUSTER_KEY_ABSENT) {
        return "the cluster has no key";
    }
    if (v->why.text[0] != '\0') {
        (void)snprintf(e->why, sizeof e->why,
                       "the data directory is not encrypted, and the agent cannot create an "
                       "encrypted filesystem: %.150s",
                       v->why.text);
        return e->why;
    }
    return e->key == CLUSTER_KEY_PRESENT ? "encryption begins when the current fetches have ended"
                                         : nullptr;
}

const char *encryption_refusal(const struct agent *a)
{
    const struct vault *v = &a->vault;
    const bool encrypts = a->encryption.moved || v->host_method != nullptr;
    if (encrypts || a->encryption.key != CLUSTER_KEY_PRESENT || a->config->allow_unencrypted) {
        return nullptr;
    }
    return v->why.text;
}

static void report(struct agent *a)
{
    const char *why = why_plain(a);
    const char *method = a->vault.host_method != nullptr ? a->vault.host_method : "ephemeral";
    agent_core_encryption(
        a->core, (struct agent_encryption){.method = why == nullptr ? method : "none",
                                           .why = why == nullptr ? "" : why,
                                           .plaintext = plaintext_left(a->encryption.plaintext)});
}

struct status encryption_move(struct agent *a, struct errmsg *msg)
{
    const char *directory = vault_directory(&a->vault);
    TRY(code_store_move(a->code, directory, msg));
    image_store_move(a->images, directory);
    instance_table_leave_behind(a->instances);
    prefetcher_leave_behind(a->prefetcher);
    a->encryption.moved = true;
    LOG_INFO("code and images are on an encrypted filesystem", LOG_STR("path", directory));
    return status_ok();
}

struct status encryption_open(struct agent *a, struct errmsg *msg)
{
    vault_init(&a->vault, a->config->data, a->config->data_encrypted);
    TRY(plaintext_open(&a->encryption.plaintext, a->loop, a->config->data));
    if (a->vault.mounted && disk_probe_damage(a->vault.directory) == 0) {
        TRY(encryption_move(a, msg));
    }
    report(a);
    return status_ok();
}

void encryption_tick(struct agent *a)
{
    struct agent_encryption_state *e = &a->encryption;
    if (e->key == CLUSTER_KEY_PRESENT && !e->moved && stores_are_idle(a)) {
        vault_mount(&a->vault);
        if (a->vault.mounted && !status_is_ok(encryption_move(a, &a->vault.why))) {
            (void)repair_check(a);
        }
    }
    if (e->moved) {
        plaintext_tick(e->plaintext, a->instances);
    }
    report(a);
}

void encryption_key_heard(struct agent *a, bool present)
{
    const enum cluster_key_state key = present ? CLUSTER_KEY_PRESENT : CLUSTER_KEY_ABSENT;
    if (key == a->encryption.key || a->stopping) {
        return;
    }
    a->encryption.key = key;
    encryption_tick(a);
    const char *why = why_plain(a);
    if (encryption_refusal(a) != nullptr) {
        (void)repair_check(a); /* The leader's first start may follow at once. */
    } else if (present && why != nullptr) {
        LOG_WARN("code and images are not encrypted on this node", LOG_STR("why", why));
    }
}
