/* skep image list and skep image show. */
#include "common/hex.h"
#include "proto/builders.h"
#include "proto/codec.h"
#include "proto/image_run.h"
#include "scheduler/core/access/image_rights.h"
#include "scheduler/core/cluster/uploads.h"
#include "scheduler/core/model/in_use.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/image_forms.h"
#include "scheduler/state/image_quota.h"
#include "scheduler/state/image_uses.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>

struct image_users {
    const struct catalog_image *image;
    struct in_use_by by;
    const char *first; /* the first function with a stored revision that uses it, or NULL */
    bool is_root;      /* of a current or a canary revision */
    UT_hash_handle hh;
};

static void users_add(const struct core *c, struct core_time now, const struct catalog_function *f,
                      struct image_users *table)
{
    for (const struct catalog_revision *r = f->revisions; r != nullptr; r = r->next) {
        struct catalog_image *used[SPEC_IMAGES_MAX];
        size_t left = r->spec.builder == BUILDER_STEP
                          ? 0
                          : images_of_spec(&c->catalog.images, &r->spec, used);
        const struct in_use_by by = {left > 0 ? in_use_revision(c, now, f, r) : IN_USE_NO, r};
        const bool serves = r == catalog_current(f) || r == catalog_canary(f);
        const char *root = serves && query_has(r->spec.image) ? r->spec.image : "";
        for (; left > 0; left--) {
            struct image_users *u;
            HASH_FIND_PTR(table, &used[left - 1], u);
            CHECK(u != nullptr);
            u->by = by.how > u->by.how ? by : u->by;
            u->first = u->first != nullptr ? u->first : f->name;
            u->is_root = u->is_root || strcmp(u->image->pin, root) == 0;
        }
    }
}

/* One entry for each image, in order, from one pass over the revisions. The caller frees them. */
static struct image_users *users_list(const struct core *c, struct core_time now)
{
    struct image_users *all =
        mem_must(mem_zalloc(HASH_COUNT(c->catalog.images.images), sizeof *all));
    struct image_users *table = nullptr, *u = all;
    for (const struct catalog_image *i = c->catalog.images.images; i != nullptr;
         i = i->hh.next, u++) {
        u->image = i;
        HASH_ADD_PTR(table, image, u);
    }
    for (const struct catalog_function *f = c->catalog.functions; f != nullptr; f = f->hh.next) {
        users_add(c, now, f, table);
    }
    HASH_CLEAR(hh, table);
    return all;
}

/* A reader of a function also sees the images that it uses. Outsiders see no image of a
 * private namespace. */
static bool is_seen(const struct core *c, const struct catalog_image *i, const char *user)
{
    struct access_scope space;
    if (!image_is_owned(&i->spec)) {
        return true;
    }
    if (image_is_saved(&i->spec)) {
        return false;
    }
    (void)snprintf(space.text, sizeof space.text, "%s", i->spec.space);
    if (gate_may(c, MAY(FUNCTION_READ) | MAY(CLUSTER_READ), &space) && gate_reads_code(c, &space)) {
        return true;
    }
    const struct access_scope function = access_scope_of(user == nullptr ? "" : user);
    return user != nullptr && gate_sees(c, user) && gate_reads_code(c, &function);
}

/* "old": only a rollback needs the image. */
static const char *use_name(const struct image_users *u)
{
    if (u->by.how == IN_USE_NO && u->first != nullptr) {
        return "old";
    }
    return in_use_name(u->by.how);
}

/* A layer that only sets the configuration has no line, and shows that of the step below it. */
static void put_stack(const struct core *c, struct table *t, const struct catalog_image *top)
{
    struct catalog_image *stack[IMAGE_STACK_MAX];
    const size_t count = images_stack(&c->catalog.images, top, stack);
    uint64_t bytes = 0;
    const char *step = "";
    for (size_t k = 0; k < count; k++) {
        bytes += stack[k]->spec.bytes;
        step = query_has(stack[k]->spec.step) ? stack[k]->spec.step : step;
    }
    put_number(t, "total_bytes", bytes);
    put(t, "step", VALUE_TEXT, step);
}

static void image_row(const struct core *c, struct table *t, const struct image_users *u)
{
    const struct catalog_image *i = u->image;
    const char *user = u->by.revision != nullptr ? u->by.revision->spec.name : u->first;
    char hex[DIGEST_STRING_BYTES];
    digest_format(&i->spec.digest, hex);
    char name[CATALOG_IMAGE_REF_BYTES];
    (void)snprintf(name, sizeof name, "%.*s", (int)strcspn(i->ref, "@"), i->ref);
    row_begin(t);
    put(t, "name", VALUE_TEXT, name);
    put(t, "namespace", VALUE_TEXT, i->spec.space);
    put(t, "digest", VALUE_TEXT, hex);
    put_number(t, "bytes", i->spec.bytes);
    put(t, "used_by", VALUE_TEXT,
        user == nullptr      ? ""
        : gate_sees(c, user) ? user
                             : "another namespace");
    put_number(t, "created_ms", i->time_ms);
    put_number(t, "index", i->index);
    put(t, "built_in_cluster", VALUE_TEXT, i->spec.built ? "yes" : "no");
    put(t, "use", VALUE_TEXT, use_name(u));
    put_bool(t, "in_use", u->by.how != IN_USE_NO);
    put(t, "kind", VALUE_TEXT,
        catalog_image_is_step(i)    ? "step"
        : catalog_image_is_layer(i) ? "layer"
                                    : "image");
    put_number(t, "depth", i->spec.below_count + 1);
    if (catalog_image_is_step(i)) {
        put_stack(c, t, i);
    }
    const struct digests *lost = c->member_health.lost_revisions;
    if (lost != nullptr && digests_find(lost, &i->spec.digest) != nullptr) {
        put_bool(t, "incomplete", true);
    }
}

struct status ask_images(const struct core *c, const struct query *, struct table *t,
                         struct errmsg *)
{
    struct image_users *all = users_list(c, t->now);
    image_uses_mark(&c->catalog, nullptr);
    for (size_t k = 0; k < HASH_COUNT(c->catalog.images.images); k++) {
        const struct catalog_image *i = all[k].image;
        if (is_seen(c, i, all[k].first)) {
            image_row(c, t, &all[k]);
            if (catalog_image_is_layer(i) && i->needed_ms != IMAGE_NEEDED_NOW) {
                put_number(t, "unused_since_ms", i->needed_ms);
            }
            if (catalog_image_is_step(i) && !all[k].is_root) {
                put_bool(t, "internal", true);
            }
        }
    }
    mem_free(all);
    return status_ok();
}

static void put_texts(struct table *t, const char *key, const struct text *texts, size_t count)
{
    struct buffer all = {};
    for (size_t i = 0; i < count; i++) {
        struct status s = buffer_append(&all, texts[i].text, strlen(texts[i].text));
        s = status_is_ok(s) ? buffer_append(&all, i + 1 == count ? "" : " ", i + 1 < count) : s;
        (void)mem_must(status_is_ok(s) ? t : nullptr);
    }
    struct status ended = buffer_append(&all, "", 1);
    (void)mem_must(status_is_ok(ended) ? t : nullptr);
    put(t, key, VALUE_TEXT, (const char *)all.data);
    buffer_close(&all);
}

/* The exact configuration, which a build inherits, as a command_image_put in hexadecimal. Whoever
 * knew the chunk lists could put the same files under another name. */
static struct status put_spec(struct table *t, struct image_spec spec)
{
    struct buffer encoded = {};
    spec.lists = spec.content_lists = spec.build_keys = bytes_of(nullptr, 0);
    spec.step = "";
    const struct command cmd = {.type = COMMAND_IMAGE_PUT, .command_image_put.spec = &spec};
    char *hex = status_is_ok(command_encode(&cmd, &encoded))
                    ? arena_alloc(&t->arena, 2 * encoded.size + 1)
                    : nullptr;
    if (hex != nullptr) {
        hex_format(bytes_of(encoded.data, encoded.size), hex);
        put(t, "spec", VALUE_TEXT, hex);
    }
    buffer_close(&encoded);
    return status_of(hex == nullptr ? STATUS_NOMEM : STATUS_OK);
}

static void put_user(struct table *t, const struct image_run *run)
{
    char groups[IMAGE_RUN_LIST_MAX * sizeof " 65535"] = "";
    put(t, "user", VALUE_TEXT, run->user[0] != '\0' ? run->user : "root");
    if (run->user_error[0] != '\0') {
        put(t, "user_error", VALUE_TEXT, run->user_error);
        return;
    }
    for (size_t i = 0, used = 0; i < run->groups_count; i++) {
        used += (size_t)snprintf(groups + used, sizeof groups - used, "%s%u", i > 0 ? " " : "",
                                 run->groups[i].gid);
    }
    put_number(t, "uid", run->uid);
    put_number(t, "gid", run->gid);
    put(t, "groups", VALUE_TEXT, groups);
    put(t, "home", VALUE_TEXT, run->home);
}

static void put_run(struct table *t, const struct image_run *run)
{
    char stop[16];
    const char *name = sigabbrev_np(run->stop_signal != 0 ? (int)run->stop_signal : SIGTERM);
    (void)(name != nullptr ? snprintf(stop, sizeof stop, "SIG%s", name)
                           : snprintf(stop, sizeof stop, "%u", run->stop_signal));
    put_user(t, run);
    put_texts(t, "ports", run->ports, run->ports_count);
    if (image_run_http_port(run) != 0) {
        put_number(t, "http_port", image_run_http_port(run));
    }
    put_texts(t, "volumes", run->volumes, run->volumes_count);
    put(t, "stop_signal", VALUE_TEXT, stop);
    put_bool(t, "has_app", run->has_app);
}

static struct status image_named(const struct core *c, const char *text,
                                 const struct catalog_image **out, struct errmsg *msg)
{
    const char *mark = strstr(text, BUILD_KEY_MARK);
    char name[CATALOG_IMAGE_REF_BYTES];
    struct digest key;
    if (mark == nullptr) {
        return images_resolve(&c->catalog.images, text, out, msg);
    }
    TRY(digest_parse(mark + strlen(BUILD_KEY_MARK), &key, msg));
    (void)snprintf(name, sizeof name, "%.*s", (int)(mark - text), text);
    *out = images_find_built(&c->catalog.images, name, &key);
    const bool usable =
        *out != nullptr &&
        (catalog_image_is_step(*out) ? status_is_ok(image_rights_check(c, *out, nullptr))
                                     : (*out)->spec.built || !images_must_be_built(&c->catalog));
    return usable ? status_ok() : images_unknown(text, msg);
}

/* name: [NAMESPACE/]NAME[@sha256:DIGEST], or a layer with BUILD_KEY_MARK.
 * after: "spec" adds that column. */
struct status ask_image(const struct core *c, const struct query *q, struct table *t,
                        struct errmsg *msg)
{
    const struct catalog_image *i;
    TRY(image_named(c, q->name, &i, msg));
    /* The deployer of one function builds on the namespace's images, but cannot browse layers. */
    const bool by_key = strstr(q->name, BUILD_KEY_MARK) != nullptr;
    const bool deploys = image_is_owned(&i->spec) && gate_deploys_within(c, i->spec.space);
    const bool is_base = by_key ? catalog_image_is_step(i)
                                : !catalog_image_is_layer(i) || strchr(q->name, '@') != nullptr;
    const struct image_users users = {
        .image = i, .by = in_use_image(c, t->now, i), .first = images_user(&c->catalog, i, true)};
    if (!(deploys && is_base) && !is_seen(c, i, users.first)) {
        return images_unknown(q->name, msg);
    }
    /* A deploy finds the parts of a package stack by their digests. */
    if (deploys && catalog_image_is_layer(i) && strchr(q->name, '@') != nullptr) {
        uploads_note_hit(c, t->now, i);
    }
    image_row(c, t, &users);
    if (catalog_image_is_step(i)) {
        put_texts(t, "below", i->spec.below, i->spec.below_count);
        put_bool(t, "built_with_secrets", i->spec.with_secrets);
    }
    const struct image_lists stored = image_spec_stored(&i->spec);
    put_number(t, "chunks", image_lists_chunks(&stored));
    put_texts(t, "env", i->spec.env, i->spec.env_count);
    put(t, "workdir", VALUE_TEXT, i->spec.workdir);
    put_texts(t, "entrypoint", i->spec.entrypoint, i->spec.entrypoint_count);
    put_bool(t, "keeps_owners", i->spec.run_count > 0);
    if (i->spec.run_count > 0) {
        put_run(t, i->spec.run);
    }
    return query_has(q->after) && strcmp(q->after, "spec") == 0 ? put_spec(t, i->spec)
                                                                : status_ok();
}
