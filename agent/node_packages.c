#include "agent/node_packages.h"

#include "common/cleanup.h"
#include "common/mem.h"
#include "common/store/digest.h"
#include "common/vuln/package_search.h"

#include <fcntl.h>
#include <limits.h>
#include <sys/stat.h>

enum {
    SEARCH_EVERY_US = 600 * 1000000,
    SEARCH_APART_US = 10 * 1000000, /* dpkg rewrites its database for each package */
    REPEAT_US_MIN = 500000,
    REPEAT_US_MAX = 64 * 1000000,
};

struct found {
    struct buffer text; /* empty: there is none */
    struct digest digest;
};

struct node_packages {
    struct node_packages_config config;
    uv_work_t work;
    bool working;
    atomic_bool cancel;
    struct found fresh; /* the worker's, while it works */
    struct found current;
    uint64_t searched_us; /* 0: never */
    struct stat database; /* at that time */
    uint64_t leader;
    bool confirmed; /* that leader has the current digest */
    uint64_t due_us, repeat_us;
    void (*closed)(void *data);
    void *closed_data;
};

struct status node_packages_open(struct node_packages **out,
                                 const struct node_packages_config *config)
{
    struct node_packages *p = mem_zalloc(1, sizeof *p);
    if (p == nullptr) {
        return status_of(STATUS_NOMEM);
    }
    p->config = *config;
    p->work.data = p;
    *out = p;
    return status_ok();
}

static void release(struct node_packages *p)
{
    void (*closed)(void *data) = p->closed;
    void *data = p->closed_data;
    buffer_close(&p->current.text);
    mem_free(p);
    closed(data);
}

void node_packages_close(struct node_packages *p, void (*closed)(void *data), void *data)
{
    p->closed = closed;
    p->closed_data = data;
    atomic_store(&p->cancel, true);
    if (!p->working) {
        release(p);
    }
}

static void announce_again(struct node_packages *p)
{
    p->confirmed = false;
    p->due_us = 0;
    p->repeat_us = REPEAT_US_MIN;
}

static void search(uv_work_t *work)
{
    struct node_packages *p = work->data;
    struct found *f = &p->fresh;
    AUTO_CLOSE int root = open(p->config.root, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (root < 0 || !status_is_ok(package_search_node(root, &p->cancel, &f->text)) ||
        !status_is_ok(digest_of(&(struct bytes){f->text.data, f->text.size}, 1, &f->digest))) {
        buffer_close(&f->text);
    }
}

static void on_searched(uv_work_t *work, int)
{
    struct node_packages *p = work->data;
    p->working = false;
    if (p->fresh.text.size > 0 && digest_compare(&p->fresh.digest, &p->current.digest) != 0) {
        const struct found earlier = p->current;
        p->current = p->fresh;
        p->fresh = earlier;
        announce_again(p);
    }
    buffer_close(&p->fresh.text);
    if (p->closed != nullptr) {
        release(p);
    }
}

static void search_consider(struct node_packages *p, uint64_t now_us)
{
    const uint64_t age_us = p->searched_us == 0 ? UINT64_MAX : now_us - p->searched_us;
    char path[PATH_MAX];
    struct stat st = {};
    if (p->working || age_us < SEARCH_APART_US) {
        return;
    }
    (void)snprintf(path, sizeof path, "%s/var/lib/dpkg/status", p->config.root);
    (void)stat(path, &st);
    if (age_us >= SEARCH_EVERY_US || st.st_ino != p->database.st_ino ||
        st.st_size != p->database.st_size || st.st_mtime != p->database.st_mtime) {
        p->database = st;
        p->searched_us = now_us;
        p->working = uv_queue_work(p->config.loop, &p->work, search, on_searched) == 0;
    }
}

static void announce(const struct node_packages *p, bool with_text)
{
    const struct message m = {
        .type = MESSAGE_NODE_INVENTORY,
        .node_inventory = {
            .digest = p->current.digest,
            .text = bytes_of(p->current.text.data, with_text ? p->current.text.size : 0)}};
    (void)p->config.send(p->config.data, p->leader, &m);
}

void node_packages_tick(struct node_packages *p, uint64_t now_us, uint64_t leader)
{
    search_consider(p, now_us);
    if (leader != p->leader) {
        p->leader = leader;
        announce_again(p);
    }
    if (leader != 0 && !p->confirmed && p->current.text.size > 0 && now_us >= p->due_us) {
        announce(p, false);
        p->due_us = now_us + p->repeat_us;
        p->repeat_us = p->repeat_us < REPEAT_US_MAX ? 2 * p->repeat_us : p->repeat_us;
    }
}

void node_packages_held(struct node_packages *p, uint64_t leader, const struct inventory_held *m)
{
    if (leader != p->leader) {
        return;
    }
    if (m->send) {
        announce(p, true);
    } else {
        p->confirmed = digest_compare(&m->digest, &p->current.digest) == 0;
    }
}
