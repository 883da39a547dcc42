/* Checks the node's storage after each heartbeat, and repairs what a passing fault has left: a
 * damaged vault or volume, a deleted directory, a failed probe. While the storage has a fault, the
 * node reports it as no_cells and refuses starts, and its ready instances continue. Storage that
 * would keep code and images unencrypted counts as faulty.
 *
 * Thread: the loop's. A periodic check runs on the thread pool, since a busy filesystem blocks. */
#include "agent/agent_internal.h"

#include "agent/artifact/disk_probe.h"
#include "agent/artifact/ephemeral_fs.h"
#include "common/check.h"
#include "common/cleanup.h"
#include "common/log.h"
#include "common/mem.h"

#include <errno.h>
#include <stdcountof.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

enum {
    PAUSE_MS_MIN = 2000,
    PROBE_PAUSE_MS_MAX = 5 * 60 * 1000,
    REPLACE_PAUSE_MS_MAX = 10 * 1000,
    FAULT_BYTES = 384,
};

struct backoff {
    uint64_t due_ms, pause_ms;
};

struct repair_findings {
    int disk_error;        /* of disk_probe_damage, or ENOSPC */
    int vault_error;       /* of disk_probe_damage */
    const char *recreated; /* a directory that was missing; NULL: none */
};

/* The thread owns this while it works. */
struct repair_check {
    uv_work_t work;
    const char *data, *stores; /* They are the same pointer until the vault is mounted. */
    struct buffer volumes;     /* of struct volume_mount; afterwards only the damaged volumes */
    bool makes_vault;
    int vault_fd;
    struct errmsg vault_why;
    struct repair_findings found;
};

struct repair {
    struct agent *agent;
    struct repair_check check;
    bool checking;
    char fault[FAULT_BYTES]; /* empty: none */
    int vault_error;         /* It stays until the vault is replaced. */
    struct errmsg vault_why; /* why the last replacement failed */
    struct backoff probes, vault;
    void (*closed)(void *data);
    void *closed_data;
};

/* Returns whether an attempt is due, and then doubles the pause before the next attempt. */
static bool backoff_take(struct backoff *b, uint64_t now_ms, uint64_t pause_ms_max)
{
    if (now_ms < b->due_ms) {
        return false;
    }
    b->pause_ms = b->pause_ms == 0 ? PAUSE_MS_MIN : 2 * b->pause_ms;
    b->pause_ms = b->pause_ms < pause_ms_max ? b->pause_ms : pause_ms_max;
    b->due_ms = now_ms + b->pause_ms;
    return true;
}

/* ---- On any thread ---- */

static struct repair_findings storage_check(const char *data, const char *stores)
{
    const struct {
        const char *parent, *name;
    } directories[] = {{stores, "code"}, {stores, "images"}, {data, "instances"}, {data, "ended"}};
    struct repair_findings f = {.disk_error = disk_probe_damage(data),
                                .vault_error = stores != data ? disk_probe_damage(stores) : 0};
    if (f.disk_error == 0 && disk_probe_is_full(data)) {
        f.disk_error = ENOSPC;
    }
    for (size_t i = 0; i < countof(directories); i++) {
        char path[CONFIG_PATH_BYTES_MAX + 32];
        (void)snprintf(path, sizeof path, "%s/%s", directories[i].parent, directories[i].name);
        if (access(path, F_OK) != 0 && mkdir(path, 0700) == 0) {
            f.recreated = directories[i].name;
        }
    }
    return f;
}

static void on_work(uv_work_t *work)
{
    struct repair_check *c = &((struct repair *)work->data)->check;
    struct volume_mount volume;
    size_t damaged_bytes = 0;
    for (size_t at = 0; at < c->volumes.size; at += sizeof volume) {
        memcpy(&volume, c->volumes.data + at, sizeof volume);
        if (disk_probe_damage(volume.path) != 0) {
            memcpy(c->volumes.data + damaged_bytes, &volume, sizeof volume);
            damaged_bytes += sizeof volume;
        }
    }
    c->volumes.size = damaged_bytes;
    c->found = storage_check(c->data, c->stores);
    if (c->makes_vault && c->found.disk_error == 0) {
        (void)!status_is_ok(ephemeral_fs_make(c->data, &c->vault_fd, &c->vault_why));
    }
}

/* ---- On the loop ---- */

static void fault_describe(const struct repair *r, const struct repair_findings *f,
                           char out[FAULT_BYTES])
{
    const char *data = r->agent->config->data;
    const char *refusal = encryption_refusal(r->agent);
    out[0] = '\0';
    if (f->disk_error == ENOSPC) {
        (void)snprintf(out, FAULT_BYTES, "the disk of %.200s is full; fix: free space on it", data);
    } else if (f->disk_error != 0) {
        (void)snprintf(out, FAULT_BYTES, "cannot write to %.200s: %s; fix: repair its filesystem",
                       data, strerror(f->disk_error));
    } else if (r->vault_error != 0) {
        (void)snprintf(out, FAULT_BYTES,
                       "the encrypted filesystem for code and images is damaged, and %s%.250s",
                       r->vault_why.text[0] == '\0' ? "is being replaced"
                                                    : "cannot be replaced yet: ",
                       r->vault_why.text);
    } else if (f->recreated != nullptr) {
        (void)snprintf(out, FAULT_BYTES, "the agent's directory \"%s\" was deleted", f->recreated);
    } else if (refusal != nullptr && refusal[0] == '\0') {
        (void)snprintf(out, FAULT_BYTES, "encryption begins when the current fetches have ended");
    } else if (refusal != nullptr) {
        (void)snprintf(
            out, FAULT_BYTES,
            "cannot encrypt code and images: %.200s; fix: put the agent's data directory "
            "on an encrypted disk, or set allow_unencrypted: yes in agent.yaml",
            refusal);
    }
}

static void findings_take(struct repair *r, const struct repair_findings *f)
{
    struct agent *a = r->agent;
    char fault[FAULT_BYTES];
    r->vault_error = f->vault_error != 0 ? f->vault_error : r->vault_error;
    if (f->disk_error != 0) {
        /* The check that finds the disk usable again also makes the vault, so that no start in
 * between writes plaintext. */
        r->vault = (struct backoff){};
    }
    fault_describe(r, f, fault);
    if (strcmp(fault, r->fault) == 0) {
        return;
    }
    (void)snprintf(r->fault, sizeof r->fault, "%s", fault);
    if (fault[0] != '\0') {
        LOG_ERROR("the node's storage has a fault: no instance starts", LOG_STR("why", fault));
        agent_core_no_cells(a->core, r->fault);
        return;
    }
    LOG_INFO("the node's storage works again");
    agent_core_no_cells(a->core, self_check_no_cells(a->self_check));
    r->probes = (struct backoff){};
    dispatch_write_again(a);
}

static bool stores_are_idle(const struct agent *a)
{
    return code_store_is_idle(a->code) && image_store_is_idle(a->images) &&
           volume_store_is_idle(a->volumes);
}

static void vault_replace(struct repair *r)
{
    struct agent *a = r->agent;
    struct repair_check *c = &r->check;
    if (!stores_are_idle(a) ||
        !status_is_ok(vault_take(&a->vault, fd_steal(&c->vault_fd), &r->vault_why))) {
        return;
    }
    instance_table_vault_replaced(a->instances, r->vault_error != EIO);
    if (status_is_ok(encryption_move(a, &r->vault_why))) {
        LOG_WARN("a damaged filesystem was replaced; code and images are fetched again");
        r->vault_error = c->found.vault_error = 0;
    }
}

static void check_take(struct repair *r)
{
    struct agent *a = r->agent;
    struct repair_check *c = &r->check;
    struct volume_mount volume;
    if (c->makes_vault && a->vault.mounted) {
        r->vault_why = c->vault_why;
    }
    if (c->vault_fd >= 0 && a->vault.mounted) {
        vault_replace(r);
    } else if (c->vault_fd >= 0 &&
               status_is_ok(vault_take(&a->vault, fd_steal(&c->vault_fd), nullptr))) {
        r->vault = (struct backoff){.due_ms = uv_now(a->loop) + REPLACE_PAUSE_MS_MAX};
        encryption_tick(a);
    }
    for (size_t at = 0; at < c->volumes.size; at += sizeof volume) {
        memcpy(&volume, c->volumes.data + at, sizeof volume);
        volume_store_damaged(a->volumes, volume.id);
    }
    findings_take(r, &c->found);
}

static void release(struct repair *r)
{
    void (*closed)(void *data) = r->closed;
    void *data = r->closed_data;
    mem_free(r);
    closed(data);
}

static void on_work_done(uv_work_t *work, int status)
{
    struct repair *r = work->data;
    CHECK(status == 0);
    if (r->closed == nullptr) {
        check_take(r);
    }
    r->checking = false;
    cleanup_close(&r->check.vault_fd);
    buffer_close(&r->check.volumes);
    if (r->closed != nullptr) {
        release(r);
    }
}

static bool vault_is_due(struct repair *r)
{
    const struct agent *a = r->agent;
    const uint64_t now_ms = uv_now(a->loop);
    if (r->vault_error != 0) {
        return stores_are_idle(a) && backoff_take(&r->vault, now_ms, REPLACE_PAUSE_MS_MAX);
    }
    return vault_lacks_filesystem(&a->vault) && backoff_take(&r->vault, now_ms, PROBE_PAUSE_MS_MAX);
}

/* Each of these does nothing unless its last probe has failed. */
static void probes_retry(struct agent *a)
{
    gvisor_retry(a->gvisor);
    egress_retry(a->egress);
    volume_store_retry(a->volumes);
}

void repair_tick(struct agent *a)
{
    struct repair *r = a->repair;
    const char *why;
    if (backoff_take(&r->probes, uv_now(a->loop), PROBE_PAUSE_MS_MAX)) {
        probes_retry(a);
    }
    agent_core_abilities(a->core, egress_able(a->egress, &why));
    if (r->checking) {
        return;
    }
    r->checking = true;
    r->check = (struct repair_check){.work = {.data = r},
                                     .data = a->config->data,
                                     .stores = vault_directory(&a->vault),
                                     .makes_vault = vault_is_due(r),
                                     .vault_fd = -1};
    (void)!status_is_ok(volume_store_mounts(a->volumes, &r->check.volumes));
    CHECK(uv_queue_work(a->loop, &r->check.work, on_work, on_work_done) == 0);
}

const char *repair_fault(const struct agent *a)
{
    return a->repair != nullptr && a->repair->fault[0] != '\0' ? a->repair->fault : nullptr;
}

bool repair_check(struct agent *a)
{
    if (a->repair != nullptr && repair_fault(a) == nullptr) {
        const struct repair_findings f = storage_check(a->config->data, vault_directory(&a->vault));
        findings_take(a->repair, &f);
    }
    return repair_fault(a) != nullptr;
}

struct status repair_open(struct agent *a, struct errmsg *msg)
{
    a->repair = mem_zalloc(1, sizeof *a->repair);
    if (a->repair == nullptr) {
        return status_fail(msg, STATUS_NOMEM, "out of memory");
    }
    a->repair->agent = a;
    a->repair->probes.due_ms = uv_now(a->loop) + PAUSE_MS_MIN;
    (void)repair_check(a);
    return status_ok();
}

void repair_close(struct repair *r, void (*closed)(void *data), void *data)
{
    agent_core_no_cells(r->agent->core, self_check_no_cells(r->agent->self_check));
    r->closed = closed;
    r->closed_data = data;
    if (!r->checking) {
        release(r);
    }
}
