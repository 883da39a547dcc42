#include "scheduler/core/model/revision_notes.h"

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/model/functions.h"

const struct revision_note *revision_note_find(const struct function_state *f,
                                               const struct digest *id)
{
    for (size_t n = 0; f != nullptr && n < CATALOG_REVISIONS_MAX; n++) {
        if (digest_compare(&f->records.notes[n].id, id) == 0) {
            return &f->records.notes[n];
        }
    }
    return nullptr;
}

enum revision_proof revision_proof(const struct function_state *f, const struct catalog_revision *r)
{
    const struct revision_note *n = revision_note_find(f, &r->id);
    return (enum revision_proof)(n != nullptr && n->proof > r->proof ? n->proof : r->proof);
}

bool revision_is_rolled_back(const struct function_state *f, const struct catalog_revision *r)
{
    const struct revision_note *n = revision_note_find(f, &r->id);
    return r->rolled_back || (n != nullptr && n->rolled_back);
}

const struct catalog_revision *revision_previous(const struct function_state *f,
                                                 const struct catalog_function *k)
{
    const struct catalog_revision *served = nullptr, *untried = nullptr,
                                  *current = catalog_current(k);
    for (const struct catalog_revision *r = k->revisions; r != current; r = r->next) {
        if (!revision_is_rolled_back(f, r)) {
            served = proof_may_have_served(revision_proof(f, r)) ? r : served;
            untried = revision_proof(f, r) == PROOF_UNTRIED ? r : untried;
        }
    }
    return served != nullptr ? served : untried;
}
