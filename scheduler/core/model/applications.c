#include "scheduler/core/model/applications.h"

#include "common/mem.h"
#include "proto/builders.h"
#include "proto/nested.h"
#include "proto/volume_command.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

/* The names of temporary functions and of secrets, as clients/python/skep/app makes them. */
#define RUN_MARK "-r"
#define SANDBOX_WORD "-sandbox"
#define FILES_PREFIX "skep-files-"
#define SECRET_MARK "-secret-"
enum { RUN_DIGITS = 6, SANDBOX_DIGITS = 12, SECRET_DIGITS = 12 };
enum { PERMANENT_SECRET_DIGITS = 6 }; /* Stored data of 0.3.0 has these, without a lease. */

#define VOLUME_TOOLS_NAME "skep.volume"

static const char *plain_name(const char *function)
{
    const char *slash = strchr(function, '/');
    return slash != nullptr ? slash + 1 : function;
}

/* Puts a name into the function's namespace. False: the result is too long. */
static bool name_beside(const char *function, const char *name, struct name *out)
{
    const int prefix = (int)(plain_name(function) - function);
    return snprintf(out->text, sizeof out->text, "%.*s%s", prefix, function, name) <
           (int)sizeof out->text;
}

static bool begins_with(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0;
}

/* Finds the name's end if that is the mark and so many hexadecimal digits; otherwise NULL. */
static const char *suffix_find(const char *name, const char *mark, size_t digits)
{
    const size_t size = strlen(mark) + digits;
    if (strlen(name) <= size) {
        return nullptr;
    }
    const char *suffix = name + strlen(name) - size;
    const bool fits =
        begins_with(suffix, mark) && strspn(suffix + strlen(mark), "0123456789abcdef") == digits;
    return fits ? suffix : nullptr;
}

/* ---- Applications ---- */

const char *application_kind_name(enum application_kind kind)
{
    static const char *const names[] = {[APPLICATION_DEPLOYED] = "deployed",
                                        [APPLICATION_FUNCTION] = "function",
                                        [APPLICATION_RUN] = "run"};
    return names[kind];
}

struct application_id application_of_lone(const struct catalog_function *f)
{
    struct application_id id = {.kind = APPLICATION_FUNCTION};
    memcpy(id.name.text, f->name, sizeof f->name);
    return id;
}

struct application_id application_of(const struct catalog_function *f)
{
    const struct function_spec *spec = &catalog_current(f)->spec;
    struct application_id id = {.kind = APPLICATION_RUN};
    if (f->lease.text[0] != '\0' && name_beside(f->name, f->lease.text, &id.name)) {
        return id;
    }
    id.kind = APPLICATION_DEPLOYED;
    if (nested_has_application(spec) && name_beside(f->name, spec->application, &id.name)) {
        return id;
    }
    return application_of_lone(f);
}

int application_id_compare(const struct application_id *a, const struct application_id *b)
{
    const int by_name = strcmp(a->name.text, b->name.text);
    return by_name != 0 ? by_name : (int)a->kind - (int)b->kind;
}

static int by_function_name(const void *a, const void *b)
{
    const struct catalog_function *const *x = a, *const *y = b;
    return strcmp((*x)->name, (*y)->name);
}

struct application application_find(const struct catalog *c, const char *name, struct arena *a)
{
    struct application found = {
        .functions = mem_must(arena_alloc(a, (HASH_COUNT(c->functions) + 1) * sizeof(void *)))};
    name = qname_strip_default(name);
    for (const struct catalog_function *f = c->functions; f != nullptr; f = f->hh.next) {
        const struct application_id id = application_of(f);
        if (strcmp(id.name.text, name) != 0) {
            continue;
        }
        if (found.count == 0 || id.kind < found.id.kind) {
            found.id = id;
            found.count = 0;
        }
        if (id.kind == found.id.kind) {
            found.functions[found.count++] = f;
        }
    }
    qsort((void *)found.functions, found.count, sizeof(void *), by_function_name);
    return found;
}

struct status application_unknown(const char *name, struct errmsg *msg)
{
    return status_fail(msg, STATUS_NOT_FOUND, "no application is named %.80s; see skep app list",
                       name);
}

bool application_owns_secret(const char *application, const struct secret *s)
{
    const size_t digits = s->lease.text[0] != '\0' ? SECRET_DIGITS : PERMANENT_SECRET_DIGITS;
    return begins_with(s->name, application) &&
           suffix_find(s->name, SECRET_MARK, digits) == s->name + strlen(application);
}

/* ---- Skep's own functions, and runs ---- */

static bool has_own_lease(const struct catalog_function *f)
{
    return strcmp(f->lease.text, plain_name(f->name)) == 0;
}

static bool is_volume_tool(const struct catalog_function *f)
{
    if (!has_own_lease(f)) {
        return false;
    }
    if (!volume_command_is_temporary(f->name) && !begins_with(f->lease.text, FILES_PREFIX)) {
        return false;
    }
    const struct function_spec *spec = &catalog_current(f)->spec;
    for (size_t i = 0; i < spec->env_count; i++) {
        if (strcmp(spec->env[i].key, VOLUME_COMMAND) == 0) {
            return true;
        }
    }
    return false;
}

bool function_is_internal(const struct catalog_function *f)
{
    return catalog_current(f)->spec.builder != BUILDER_NONE || is_volume_tool(f);
}

/* How many bytes at the end of the function's name differ between its runs. */
static size_t varying_bytes(const struct catalog_function *f)
{
    const char *name = plain_name(f->name);
    if (catalog_current(f)->spec.builder == BUILDER_STEP) {
        return suffix_find(name, "-", BUILDER_STEP_DIGITS) != nullptr ? 1 + BUILDER_STEP_DIGITS : 0;
    }
    if (has_own_lease(f) && suffix_find(name, SANDBOX_WORD "-", SANDBOX_DIGITS) != nullptr) {
        return 1 + SANDBOX_DIGITS;
    }
    const char *of_function = suffix_find(name, RUN_MARK, RUN_DIGITS);
    const char *of_lease = suffix_find(f->lease.text, RUN_MARK, RUN_DIGITS);
    if (of_function != nullptr && of_lease != nullptr && strcmp(of_function, of_lease) == 0) {
        return strlen(of_function);
    }
    return 0;
}

struct name function_lasting_name(const struct catalog_function *f)
{
    struct name name;
    if (is_volume_tool(f) && name_beside(f->name, VOLUME_TOOLS_NAME, &name)) {
        return name;
    }
    memcpy(name.text, f->name, sizeof f->name);
    name.text[strlen(name.text) - varying_bytes(f)] = '\0';
    return name;
}
