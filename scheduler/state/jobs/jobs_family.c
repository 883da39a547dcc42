#include "scheduler/state/jobs/jobs_family.h"

#include <stdio.h>
#include <string.h>

struct job_family *job_family_find(const struct job_table *t, struct id128 parent)
{
    struct job_family *f = nullptr;
    if (t->families != nullptr) {
        HASH_FIND(hh, t->families->all, &parent, sizeof parent, f);
    }
    return f;
}

static struct job_family_space *space_find(const struct job_table *t, const char *function)
{
    struct name name;
    struct job_family_space *n = nullptr;
    qname_namespace(function, &name);
    if (t->families != nullptr) {
        HASH_FIND_STR(t->families->spaces, name.text, n);
    }
    return n;
}

uint64_t job_families_queued(const struct job_table *t, const char *function)
{
    const struct job_family_space *n = space_find(t, function);
    return n == nullptr ? 0 : n->queued;
}

static struct job_family *family_new(struct job_table *t, const struct lineage *l)
{
    if (t->families == nullptr) {
        t->families = mem_must(mem_zalloc(1, sizeof *t->families));
    }
    struct job_family *f = mem_must(mem_zalloc(1, sizeof *f));
    f->parent = l->parent;
    (void)snprintf(f->function.text, sizeof f->function.text, "%s", l->function);
    f->space = space_find(t, f->function.text);
    if (f->space == nullptr) {
        f->space = mem_must(mem_zalloc(1, sizeof *f->space));
        qname_namespace(f->function.text, &f->space->name);
        HASH_ADD_STR(t->families->spaces, name.text, f->space);
    }
    f->space->families++;
    HASH_ADD(hh, t->families->all, parent, sizeof f->parent, f);
    return f;
}

void job_family_join(struct job_table *t, struct job *j, const struct lineage *l)
{
    struct job_family *f = job_family_find(t, l->parent);
    j->child = mem_must(mem_alloc(sizeof *j->child));
    *j->child = (struct job_child){.job = j,
                                   .family = f != nullptr ? f : family_new(t, l),
                                   .depth = l->depth,
                                   .detached = l->detached,
                                   .weight = l->weight,
                                   .turn = l->turn,
                                   .tag = {l->release, l->canary}};
    j->child->family->count++;
}

void job_family_count(struct job_table *t, const struct job *j, bool in)
{
    struct job_family *f = j->child->family;
    const bool queued = j->state == INVOCATION_QUEUED;
    struct job_child **list = queued && !j->child->detached ? &f->attached : &f->others;
    if (in) {
        DL_APPEND(*list, j->child);
    } else {
        DL_DELETE(*list, j->child);
    }
    if (queued) {
        f->queued += in ? 1 : UINT32_MAX;
        if (j->child->tag.release != 0) {
            j->function->tagged[j->child->tag.canary] += in ? 1 : UINT64_MAX;
        }
        f->space->queued += in ? 1 : UINT64_MAX;
        t->families->queued += in ? 1 : UINT64_MAX;
    }
}

void job_family_leave(struct job_table *t, struct job *j)
{
    struct job_family *f = j->child->family;
    mem_free(j->child);
    j->child = nullptr;
    if (--f->count > 0) {
        return;
    }
    if (--f->space->families == 0) {
        HASH_DEL(t->families->spaces, f->space);
        mem_free(f->space);
    }
    HASH_DEL(t->families->all, f);
    mem_free(f);
    if (t->families->all == nullptr) {
        mem_free(t->families);
        t->families = nullptr;
    }
}
