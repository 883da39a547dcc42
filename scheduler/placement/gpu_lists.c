#include "scheduler/placement/gpu_lists.h"

#include <string.h>

enum { SAMPLES = GPU_MIX_SAMPLES_MAX };

struct gpu_listing {
    struct fleet_node *node;
    struct gpu_group *group;
    uint8_t grades[SAMPLES];
    struct gpu_list_link {
        struct gpu_listing *prev, *next;
    } links[SAMPLES];
};

struct gpu_group {
    uint64_t kinds;
    bool shared;
    size_t listings_count;
    struct gpu_group *prev, *next;
    uint64_t filled[SAMPLES]; /* the grades that have nodes, as bits */
    struct gpu_listing *heads[SAMPLES][GPU_LISTS_GRADES];
};

static struct gpu_group *group_for(struct gpu_lists *l, const struct placement_devices *d)
{
    uint64_t kinds = 0;
    for (uint32_t i = 0; i < d->count; i++) {
        kinds |= d->all[i].kind->bit;
    }
    struct gpu_group *group;
    DL_FOREACH(l->groups, group) {
        if (group->kinds == kinds && group->shared == d->shared) {
            return group;
        }
    }
    group = mem_must(mem_zalloc(1, sizeof *group));
    group->kinds = kinds;
    group->shared = d->shared;
    DL_APPEND(l->groups, group);
    return group;
}

struct gpu_listing *gpu_lists_add(struct gpu_lists *l, struct fleet_node *node,
                                  const struct placement_devices *d)
{
    struct gpu_listing *listing = mem_must(mem_zalloc(1, sizeof *listing));
    listing->node = node;
    listing->group = group_for(l, d);
    listing->group->listings_count++;
    memset(listing->grades, GPU_LISTS_NO_GRADE, sizeof listing->grades);
    return listing;
}

void gpu_lists_remove(struct gpu_lists *l, struct gpu_listing *listing)
{
    struct gpu_group *group = listing->group;
    for (size_t sample = 0; sample < SAMPLES; sample++) {
        gpu_lists_grade(listing, sample, GPU_LISTS_NO_GRADE);
    }
    mem_free(listing);
    if (--group->listings_count == 0) {
        DL_DELETE(l->groups, group);
        mem_free(group);
    }
}

static void leave(struct gpu_listing *listing, size_t sample)
{
    struct gpu_group *group = listing->group;
    const struct gpu_list_link link = listing->links[sample];
    const uint8_t grade = listing->grades[sample];
    if (link.next != nullptr) {
        link.next->links[sample].prev = link.prev;
    }
    if (link.prev != nullptr) {
        link.prev->links[sample].next = link.next;
    } else if ((group->heads[sample][grade] = link.next) == nullptr) {
        group->filled[sample] &= ~(UINT64_C(1) << grade);
    }
}

static void join(struct gpu_listing *listing, size_t sample, uint8_t grade)
{
    struct gpu_listing **head = &listing->group->heads[sample][grade];
    listing->links[sample] = (struct gpu_list_link){.next = *head};
    if (*head != nullptr) {
        (*head)->links[sample].prev = listing;
    }
    *head = listing;
    listing->group->filled[sample] |= UINT64_C(1) << grade;
}

void gpu_lists_grade(struct gpu_listing *listing, size_t sample, uint8_t grade)
{
    if (listing->grades[sample] == grade) {
        return;
    }
    if (listing->grades[sample] != GPU_LISTS_NO_GRADE) {
        leave(listing, sample);
    }
    if (grade != GPU_LISTS_NO_GRADE) {
        join(listing, sample, grade);
    }
    listing->grades[sample] = grade;
}

static bool is_wanted(const struct gpu_group *group, const struct gpu_lists_walk *walk)
{
    return (walk->kinds == 0 || (group->kinds & walk->kinds) != 0) &&
           (group->shared || !walk->shared);
}

static bool walk_grade(const struct gpu_lists *l, const struct gpu_lists_walk *walk, int grade)
{
    for (const struct gpu_group *group = l->groups; group != nullptr; group = group->next) {
        if ((group->filled[walk->sample] >> grade & 1) == 0 || !is_wanted(group, walk)) {
            continue;
        }
        for (const struct gpu_listing *at = group->heads[walk->sample][grade]; at != nullptr;
             at = at->links[walk->sample].next) {
            if (!walk->visit(walk->context, at->node)) {
                return false;
            }
        }
    }
    return true;
}

void gpu_lists_walk(const struct gpu_lists *l, const struct gpu_lists_walk *walk)
{
    uint64_t grades = 0;
    for (const struct gpu_group *group = l->groups; group != nullptr; group = group->next) {
        grades |= is_wanted(group, walk) ? group->filled[walk->sample] : 0;
    }
    while (grades != 0 && walk_grade(l, walk, __builtin_ctzll(grades))) {
        grades &= grades - 1;
    }
}

static void check_list(const struct gpu_group *group, size_t sample, size_t grade)
{
    const struct gpu_listing *before = nullptr, *at = group->heads[sample][grade];
    CHECK((group->filled[sample] >> grade & 1) == (at != nullptr));
    for (; at != nullptr; before = at, at = at->links[sample].next) {
        CHECK(at->group == group && at->grades[sample] == grade &&
              at->links[sample].prev == before);
    }
}

size_t gpu_lists_check(const struct gpu_lists *l)
{
    size_t count = 0;
    for (const struct gpu_group *group = l->groups; group != nullptr; group = group->next) {
        for (size_t i = 0; i < (size_t)SAMPLES * GPU_LISTS_GRADES; i++) {
            check_list(group, i / GPU_LISTS_GRADES, i % GPU_LISTS_GRADES);
        }
        count += group->listings_count;
    }
    return count;
}
