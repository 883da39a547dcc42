/* skep image list and skep image show. */
#include "proto/image_run.h"
#include "scheduler/core/model/in_use.h"
#include "scheduler/core/query/query_internal.h"
#include "scheduler/state/image_forms.h"
#include "scheduler/state/image_quota.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>

/* A reader of a function also sees the images that it uses. Outsiders see no image of a
 * private namespace. */
static bool is_seen(const struct core *c, const struct catalog_image *i)
{
    struct access_scope space;
    if (!image_is_owned(&i->spec)) {
        return true;
    }
    (void)snprintf(space.text, sizeof space.text, "%s", i->spec.space);
    if (gate_may(c, MAY(FUNCTION_READ) | MAY(CLUSTER_READ), &space) && gate_reads_code(c, &space)) {
        return true;
    }
    const char *user = images_user(&c->catalog, i, true);
    const struct access_scope function = access_scope_of(user == NULL ? "" : user);
    return user != NULL && gate_sees(c, user) && gate_reads_code(c, &function);
}

static void image_row(const struct core *c, struct table *t, const struct catalog_image *i)
{
    const struct in_use_by by = in_use_image(c, t->now, i);
    const char *user =
        by.revision != NULL ? by.revision->spec.name : images_user(&c->catalog, i, true);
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
        user == NULL         ? ""
        : gate_sees(c, user) ? user
                             : "another namespace");
    put_number(t, "created_ms", i->time_ms);
    put_number(t, "index", i->index);
    put(t, "built_in_cluster", VALUE_TEXT, i->spec.built ? "yes" : "no");
    put_bool(t, "in_use", by.how != IN_USE_NO);
    const struct digests *lost = c->member_health.lost_revisions;
    if (lost != NULL && digests_find(lost, &i->spec.digest) != NULL) {
        put_bool(t, "incomplete", true);
    }
}

struct status ask_images(const struct core *c, const struct query *q, struct table *t,
                         struct errmsg *msg)
{
    (void)q;
    (void)msg;
    for (const struct catalog_image *i = c->catalog.images.images; i != NULL; i = i->hh.next) {
        if (is_seen(c, i)) {
            image_row(c, t, i);
        }
    }
    return status_ok();
}

static void put_texts(struct table *t, const char *key, const struct text *texts, size_t count)
{
    struct buffer all = {0};
    for (size_t i = 0; i < count; i++) {
        struct status s = buffer_append(&all, texts[i].text, strlen(texts[i].text));
        s = status_is_ok(s) ? buffer_append(&all, i + 1 == count ? "" : " ", i + 1 < count) : s;
        (void)mem_must(status_is_ok(s) ? t : NULL);
    }
    struct status ended = buffer_append(&all, "", 1);
    (void)mem_must(status_is_ok(ended) ? t : NULL);
    put(t, key, VALUE_TEXT, (const char *)all.data);
    buffer_close(&all);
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
    (void)(name != NULL ? snprintf(stop, sizeof stop, "SIG%s", name)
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
    if (mark == NULL) {
        return images_resolve(&c->catalog.images, text, out, msg);
    }
    TRY(digest_parse(mark + strlen(BUILD_KEY_MARK), &key, msg));
    (void)snprintf(name, sizeof name, "%.*s", (int)(mark - text), text);
    *out = images_find_built(&c->catalog.images, name, &key);
    const bool usable = *out != NULL && ((*out)->spec.built || !images_must_be_built(&c->catalog));
    return usable ? status_ok() : images_unknown(text, msg);
}

/* name: [NAMESPACE/]NAME[@sha256:DIGEST], or a layer with BUILD_KEY_MARK. */
struct status ask_image(const struct core *c, const struct query *q, struct table *t,
                        struct errmsg *msg)
{
    const struct catalog_image *i;
    TRY(image_named(c, q->name, &i, msg));
    if (!is_seen(c, i)) {
        return images_unknown(q->name, msg);
    }
    image_row(c, t, i);
    const struct image_lists stored = image_spec_stored(&i->spec);
    put_number(t, "chunks", image_lists_chunks(&stored));
    put_texts(t, "env", i->spec.env, i->spec.env_count);
    put(t, "workdir", VALUE_TEXT, i->spec.workdir);
    put_texts(t, "entrypoint", i->spec.entrypoint, i->spec.entrypoint_count);
    put_bool(t, "keeps_owners", i->spec.run_count > 0);
    if (i->spec.run_count > 0) {
        put_run(t, i->spec.run);
    }
    return status_ok();
}
