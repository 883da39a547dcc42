#include "cli/vuln/scan_result.h"

#include "common/mem.h"
#include "common/units.h"
#include "common/utf8.h"

#include <jansson.h>
#include <stdcountof.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

enum { TEXT_BYTES = VULN_TEXT_BYTES_MAX + 1 };

/* One match as a scanner's reader collects it. */
struct scan_entry {
    const char *id, *package, *installed, *summary;
    bool is_python, of_system, has_fix, exploited;
    enum vuln_severity severity;
    char aliases[TEXT_BYTES], fixed[TEXT_BYTES];
    const char *cve;
    bool several_cves;
};

struct scan_reading {
    struct scan_result out;
    size_t capacity;
    const struct exploited_list *exploited;
    json_t *sources; /* by binary package */
    json_t *seen;    /* by ID and package: the place in out.matches, or -1 without a fix */
    struct errmsg *msg;
};

#define JSON_EACH(item, list)                                                                      \
    for (size_t item##_at = 0; ((item) = json_array_get(list, item##_at)) != nullptr; item##_at++)

static const char *text_or_empty(const json_t *value)
{
    return json_is_string(value) ? json_string_value(value) : "";
}

static const char *text_at(const json_t *object, const char *key)
{
    return text_or_empty(json_object_get(object, key));
}

static struct status document_load(struct bytes json, json_t **out, struct errmsg *msg)
{
    json_error_t error;
    if (json.size == 0 || json.size > SCAN_RESULT_BYTES_MAX) {
        return json.size == 0 ? status_fail(msg, STATUS_INVALID, "it is empty")
                              : status_fail(msg, STATUS_LIMIT, "it has more than %d MiB",
                                            SCAN_RESULT_BYTES_MAX >> 20);
    }
    *out = json_loadb((const char *)json.data, json.size, JSON_ALLOW_NUL | JSON_DECODE_INT_AS_REAL,
                      &error);
    return *out != nullptr
               ? status_ok()
               : status_fail(msg, STATUS_INVALID, "line %d, column %d is not valid JSON",
                             error.line, error.column);
}

/* ---- Known exploited vulnerabilities ---- */

struct status exploited_list_parse(struct bytes json, struct exploited_list *out,
                                   struct errmsg *msg)
{
    json_t *root = nullptr, *v;
    TRY(document_load(json, &root, msg));
    json_t *ids = json_object();
    struct status s = status_of(ids == nullptr ? STATUS_NOMEM : STATUS_OK);
    JSON_EACH(v, json_object_get(root, "vulnerabilities")) {
        if (vuln_id_is_valid(text_at(v, "cveID")) &&
            json_object_set_new(ids, text_at(v, "cveID"), json_true()) != 0) {
            s = status_of(STATUS_NOMEM);
        }
    }
    json_decref(root);
    if (status_is_ok(s) && json_object_size(ids) == 0) {
        s = status_fail(msg, STATUS_INVALID, "it has no vulnerabilities[].cveID");
    }
    if (status_is_ok(s)) {
        out->ids = ids;
    } else {
        json_decref(ids);
    }
    return s;
}

void exploited_list_close(struct exploited_list *l)
{
    json_decref(l->ids);
    l->ids = nullptr;
}

/* ---- Entries ---- */

/* Adds a word to a list, unless it is there or does not fit. */
static void word_add(char list[TEXT_BYTES], const char *word)
{
    const size_t used = strlen(list), size = strlen(word);
    for (const char *at = list; size > 0 && (at = strstr(at, word)) != nullptr; at++) {
        if ((at == list || at[-1] == ' ') && (at[size] == ' ' || at[size] == '\0')) {
            return;
        }
    }
    if (size > 0 && used + 1 + size < TEXT_BYTES) {
        (void)snprintf(list + used, TEXT_BYTES - used, "%s%s", used == 0 ? "" : " ", word);
    }
}

static void related_note(const struct scan_reading *r, struct scan_entry *e, const char *id)
{
    e->exploited = e->exploited || json_object_get(r->exploited->ids, id) != nullptr;
}

static void alias_add(const struct scan_reading *r, struct scan_entry *e, const char *id)
{
    if (!vuln_id_is_valid(id)) {
        return;
    }
    related_note(r, e, id);
    word_add(e->aliases, id);
    if (strncmp(id, "CVE-", 4) == 0) {
        e->several_cves = e->several_cves || (e->cve != nullptr && strcmp(e->cve, id) != 0);
        e->cve = id;
    }
}

static void aliases_add(const struct scan_reading *r, struct scan_entry *e, const json_t *list)
{
    const json_t *id;
    JSON_EACH(id, list) {
        alias_add(r, e, text_or_empty(id));
    }
}

/* Copies the first line, cut at a character. */
static void line_copy(const char *text, char out[TEXT_BYTES])
{
    size_t used = 0, size;
    while ((unsigned char)text[used] >= ' ' && text[used] != 0x7F &&
           (size = utf8_size(text + used)) > 0 && used + size < TEXT_BYTES) {
        used += size;
    }
    memcpy(out, text, used);
    out[used] = '\0';
}

static const char *kept(struct scan_reading *r, const char *text)
{
    char line[TEXT_BYTES];
    line_copy(text, line);
    return arena_text(&r->out.arena, line, strlen(line));
}

static struct status match_add(struct scan_reading *r, const struct scan_entry *e, const char *id,
                               const char *package)
{
    const struct vuln_match m = {.id = kept(r, id),
                                 .aliases = kept(r, strcmp(e->aliases, id) == 0 ? "" : e->aliases),
                                 .package = kept(r, package),
                                 .installed = kept(r, e->installed),
                                 .fixed = kept(r, e->fixed),
                                 .summary = kept(r, e->summary),
                                 .severity = e->severity,
                                 .exploited = e->exploited};
    struct vuln_match *all = nullptr;
    if (m.id != nullptr && m.aliases != nullptr && m.package != nullptr && m.installed != nullptr &&
        m.fixed != nullptr && m.summary != nullptr) {
        all = mem_grow(r->out.matches, r->out.count, &r->capacity, sizeof m);
    }
    TRY(status_of(all == nullptr ? STATUS_NOMEM : STATUS_OK));
    r->out.matches = all;
    all[r->out.count++] = m;
    return status_ok();
}

/* An entry that cannot be understood fails the report, since skipping it could close a finding. */
static struct status entry_take(struct scan_reading *r, const struct scan_entry *e)
{
    const json_t *source = e->of_system ? json_object_get(r->sources, e->package) : nullptr;
    const char *id = e->cve != nullptr && !e->several_cves ? e->cve : e->id;
    char package[TEXT_BYTES], key[VULN_ID_BYTES_MAX + 1 + TEXT_BYTES];
    line_copy(source != nullptr ? json_string_value(source) : e->package, package);
    if (!vuln_id_is_valid(e->id) || package[0] == '\0') {
        char quoted[QUOTE_STRING_BYTES];
        text_quote(e->id, strlen(e->id), quoted);
        return status_fail(r->msg, STATUS_INVALID, "the entry \"%s\" has no valid ID and package",
                           quoted);
    }
    if (e->is_python) {
        package_name_normalize(package);
    }
    (void)snprintf(key, sizeof key, "%s %s", id, package);
    const json_t *before = json_object_get(r->seen, key);
    if (before != nullptr && json_integer_value(before) >= 0) {
        struct vuln_match *m = &r->out.matches[json_integer_value(before)];
        m->severity = e->severity > m->severity ? e->severity : m->severity;
        m->exploited = m->exploited || e->exploited;
        return status_ok();
    }
    if (before == nullptr && json_object_size(r->seen) >= SCAN_RESULT_MATCHES_MAX) {
        return status_fail(r->msg, STATUS_LIMIT, "it has more than %d vulnerabilities",
                           SCAN_RESULT_MATCHES_MAX);
    }
    const json_int_t place = e->has_fix ? (json_int_t)r->out.count : -1;
    TRY(status_of(json_object_set_new(r->seen, key, json_integer(place)) == 0 ? STATUS_OK
                                                                              : STATUS_NOMEM));
    return e->has_fix ? match_add(r, e, id, package) : status_ok();
}

static enum vuln_severity severity_of_word(const char *word)
{
    return strcasecmp(word, "moderate") == 0 ? VULN_MEDIUM
           : strcasecmp(word, "negligible") == 0 || strcasecmp(word, "unimportant") == 0
               ? VULN_LOW
               : vuln_severity_parse(word);
}

/* ---- osv-scanner ---- */

/* The ratings of CVSS 3 and 4. */
static enum vuln_severity severity_of_score(const char *text)
{
    char *end;
    const double score = strtod(text, &end);
    return end == text || !(score >= 0) ? VULN_UNRATED
           : score >= 9                 ? VULN_CRITICAL
           : score >= 7                 ? VULN_HIGH
           : score >= 4                 ? VULN_MEDIUM
                                        : VULN_LOW;
}

static bool names_equal(const char *a, const char *b)
{
    char x[TEXT_BYTES], y[TEXT_BYTES];
    line_copy(a, x);
    line_copy(b, y);
    package_name_normalize(x);
    package_name_normalize(y);
    return strcmp(x, y) == 0;
}

/* A record may list other packages and releases, whose fixes do not count. "Ubuntu:22.04" is
 * listed as "Ubuntu:22.04:LTS". */
static bool osv_applies(const json_t *affected, const json_t *package)
{
    const json_t *listed = json_object_get(affected, "package");
    const char *wanted = text_at(package, "ecosystem"), *has = text_at(listed, "ecosystem");
    const size_t size = strlen(wanted) < strlen(has) ? strlen(wanted) : strlen(has);
    return strncmp(wanted, has, size) == 0 && strchr(":", wanted[size]) != nullptr &&
           strchr(":", has[size]) != nullptr &&
           names_equal(text_at(listed, "name"), text_at(package, "name"));
}

static void osv_fixes_add(struct scan_entry *e, const json_t *affected)
{
    const json_t *range, *event;
    JSON_EACH(range, json_object_get(affected, "ranges")) {
        JSON_EACH(event, json_object_get(range, "events")) {
            if (text_at(event, "fixed")[0] != '\0' && strcmp(text_at(range, "type"), "GIT") != 0) {
                e->has_fix = true;
                word_add(e->fixed, text_at(event, "fixed"));
            }
        }
    }
}

/* Records that are aliases of each other form a group, which has the highest score. */
static void osv_group_add(const struct scan_reading *r, struct scan_entry *e, const json_t *groups)
{
    const json_t *group, *id;
    JSON_EACH(group, groups) {
        JSON_EACH(id, json_object_get(group, "ids")) {
            if (strcmp(text_or_empty(id), e->id) == 0) {
                e->severity = severity_of_score(text_at(group, "max_severity"));
                aliases_add(r, e, json_object_get(group, "aliases"));
                return;
            }
        }
    }
}

static struct status osv_record_read(struct scan_reading *r, const json_t *found, const json_t *v)
{
    const json_t *package = json_object_get(found, "package"), *each;
    struct scan_entry e = {.id = text_at(v, "id"),
                           .package = text_at(package, "name"),
                           .installed = text_at(package, "version"),
                           .summary =
                               text_at(v, text_at(v, "summary")[0] != '\0' ? "summary" : "details"),
                           .is_python = strcmp(text_at(package, "ecosystem"), "PyPI") == 0};
    const char *word = text_at(json_object_get(v, "database_specific"), "severity");
    alias_add(r, &e, e.id);
    aliases_add(r, &e, json_object_get(v, "aliases"));
    aliases_add(r, &e, json_object_get(v, "upstream"));
    osv_group_add(r, &e, json_object_get(found, "groups"));
    JSON_EACH(each, json_object_get(v, "related")) {
        related_note(r, &e, text_or_empty(each));
    }
    JSON_EACH(each, json_object_get(v, "affected")) {
        if (osv_applies(each, package)) {
            osv_fixes_add(&e, each);
            word = word[0] != '\0'
                       ? word
                       : text_at(json_object_get(each, "ecosystem_specific"), "urgency");
        }
    }
    e.severity = e.severity != VULN_UNRATED ? e.severity : severity_of_word(word);
    return entry_take(r, &e);
}

static struct status osv_read(struct scan_reading *r, const json_t *result)
{
    const json_t *found, *v;
    if (!json_is_array(json_object_get(result, "packages"))) {
        return status_fail(r->msg, STATUS_INVALID, "a result has no list of packages");
    }
    JSON_EACH(found, json_object_get(result, "packages")) {
        JSON_EACH(v, json_object_get(found, "vulnerabilities")) {
            TRY(osv_record_read(r, found, v));
        }
    }
    return status_ok();
}

/* ---- trivy and grype ---- */

static struct status trivy_read(struct scan_reading *r, const json_t *result)
{
    const json_t *v;
    JSON_EACH(v, json_object_get(result, "Vulnerabilities")) {
        struct scan_entry e = {.id = text_at(v, "VulnerabilityID"),
                               .package = text_at(v, "PkgName"),
                               .installed = text_at(v, "InstalledVersion"),
                               .summary = text_at(v, "Title"),
                               .is_python = strcmp(text_at(result, "Type"), "python-pkg") == 0,
                               .of_system = strcmp(text_at(result, "Class"), "os-pkgs") == 0,
                               .has_fix = text_at(v, "FixedVersion")[0] != '\0',
                               .severity = severity_of_word(text_at(v, "Severity"))};
        line_copy(text_at(v, "FixedVersion"), e.fixed);
        alias_add(r, &e, e.id);
        aliases_add(r, &e, json_object_get(v, "VendorIDs"));
        TRY(entry_take(r, &e));
    }
    return status_ok();
}

static struct status grype_read(struct scan_reading *r, const json_t *match)
{
    const json_t *v = json_object_get(match, "vulnerability"), *fix = json_object_get(v, "fix");
    const json_t *artifact = json_object_get(match, "artifact"), *each;
    const char *type = text_at(artifact, "type");
    struct scan_entry e = {.id = text_at(v, "id"),
                           .package = text_at(artifact, "name"),
                           .installed = text_at(artifact, "version"),
                           .summary = text_at(v, "description"),
                           .is_python = strcmp(type, "python") == 0,
                           .of_system = strcmp(type, "deb") == 0 || strcmp(type, "apk") == 0,
                           .has_fix = strcmp(text_at(fix, "state"), "fixed") == 0,
                           .exploited = json_array_size(json_object_get(v, "knownExploited")) > 0,
                           .severity = severity_of_word(text_at(v, "severity"))};
    alias_add(r, &e, e.id);
    JSON_EACH(each, json_object_get(match, "relatedVulnerabilities")) {
        alias_add(r, &e, text_at(each, "id"));
    }
    JSON_EACH(each, json_object_get(fix, "versions")) {
        word_add(e.fixed, text_or_empty(each));
    }
    JSON_EACH(each, e.fixed[0] == '\0' ? json_object_get(match, "matchDetails") : nullptr) {
        word_add(e.fixed, text_at(json_object_get(each, "fix"), "suggestedVersion"));
    }
    return entry_take(r, &e);
}

/* ---- A report ---- */

/* mark: the key that tells whose report it is. trivy leaves out a list that is empty. */
static const struct scan_format {
    const char *scanner, *mark, *list;
    struct status (*read)(struct scan_reading *r, const json_t *item);
} formats[] = {
    {"osv-scanner", "results", "results", osv_read},
    {"trivy", "SchemaVersion", "Results", trivy_read},
    {"grype", "matches", "matches", grype_read},
};

static struct status report_read(struct scan_reading *r, const json_t *root)
{
    for (const struct scan_format *f = formats; f < formats + countof(formats); f++) {
        const json_t *list = json_object_get(root, f->list), *item;
        if (json_object_get(root, f->mark) == nullptr) {
            continue;
        }
        if (list != nullptr && !json_is_null(list) && !json_is_array(list)) {
            return status_fail(r->msg, STATUS_INVALID, "%s is not a list", f->list);
        }
        r->out.scanner = f->scanner;
        JSON_EACH(item, list) {
            TRY(json_is_object(item) ? f->read(r, item)
                                     : status_fail(r->msg, STATUS_INVALID, "%s[%zu] is no object",
                                                   f->list, item_at));
        }
        r->out.unfixed = (uint32_t)(json_object_size(r->seen) - r->out.count);
        return status_ok();
    }
    return status_fail(r->msg, STATUS_INVALID,
                       "it is not the JSON report of osv-scanner, trivy or grype");
}

static struct status sources_read(struct scan_reading *r, struct bytes inventory)
{
    struct package_line p;
    while (package_inventory_next(&inventory, &p)) {
        if (p.kind != PACKAGE_OS && p.source[0] != '\0' &&
            json_object_set_new(r->sources, p.name, json_string(p.source)) != 0) {
            return status_of(STATUS_NOMEM);
        }
    }
    return status_ok();
}

struct status scan_result_parse(struct bytes json, struct bytes inventory,
                                const struct exploited_list *exploited, struct scan_result *out,
                                struct errmsg *msg)
{
    json_t *root = nullptr;
    TRY(document_load(json, &root, msg));
    struct scan_reading r = {
        .exploited = exploited, .sources = json_object(), .seen = json_object(), .msg = msg};
    struct status s = r.sources == nullptr || r.seen == nullptr ? status_of(STATUS_NOMEM)
                                                                : sources_read(&r, inventory);
    s = status_is_ok(s) ? report_read(&r, root) : s;
    json_decref(root);
    json_decref(r.sources);
    json_decref(r.seen);
    if (status_is_ok(s)) {
        *out = r.out;
    } else {
        scan_result_close(&r.out);
    }
    return s.code == STATUS_NOMEM ? status_fail(msg, STATUS_NOMEM, "out of memory") : s;
}

void scan_result_close(struct scan_result *r)
{
    mem_free(r->matches);
    arena_close(&r->arena);
    *r = (struct scan_result){.count = 0};
}
