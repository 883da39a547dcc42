#include "scheduler/server/metrics/vuln_metrics.h"

#include "scheduler/state/vulns.h"

#include <inttypes.h>

enum { FINDINGS, SCANNED, MISSING };
static const struct vuln_metric_family {
    const char *name, *help, *type;
} families[] = {
    {"skep_vuln_findings", "Open vulnerability findings." /* by severity, state */, "gauge"},
    {"skep_vuln_scan_time_seconds", "When the last successful scan ended; 0 before the first.",
     "gauge"},
    {"skep_vuln_without_inventory", "Nodes, images and functions that have no inventory.", "gauge"},
};

static struct status print_head(const struct vuln_metric_family *f, struct buffer *out)
{
    return buffer_printf(out, "# HELP %s %s\n# TYPE %s %s\n", f->name, f->help, f->name, f->type);
}

static struct status print_one(const struct vuln_metric_family *f, uint64_t value,
                               struct buffer *out)
{
    TRY(print_head(f, out));
    return buffer_printf(out, "%s %" PRIu64 "\n", f->name, value);
}

static struct status print_findings(const struct catalog *c, uint64_t now_ms, struct buffer *out)
{
    const struct vuln_deadlines deadlines = vuln_deadlines_of(c);
    unsigned counts[VULN_CRITICAL + 1][FINDING_STATES] = {};
    for (const struct finding_space *s = c->vulns == nullptr ? nullptr : c->vulns->spaces;
         s != nullptr; s = s->hh.next) {
        for (const struct catalog_finding *f = s->open; f != nullptr; f = f->next) {
            counts[finding_severity(&f->record)]
                  [finding_state_of(&f->record, &deadlines, now_ms)]++;
        }
    }
    TRY(print_head(&families[FINDINGS], out));
    for (enum vuln_severity s = VULN_LOW; s <= VULN_CRITICAL; s++) {
        for (enum finding_state k = FINDING_OPEN; k <= FINDING_EXCEPTED; k++) {
            TRY(buffer_printf(out, "%s{severity=\"%s\",state=\"%s\"} %u\n", families[FINDINGS].name,
                              vuln_severity_name(s), finding_state_name(k), counts[s][k]));
        }
    }
    return status_ok();
}

struct status vuln_metrics_print(const struct core *c, uint64_t now_ms, struct buffer *out)
{
    const struct catalog *catalog = core_catalog(c);
    if (!core_is_leader(c)) {
        return status_ok();
    }
    struct scan_targets targets;
    uint64_t missing = 0;
    scan_targets_list(catalog, &targets);
    for (size_t i = 0; i < targets.count; i++) {
        missing += targets.items[i].inventory == nullptr;
    }
    scan_targets_close(&targets);
    TRY(print_findings(catalog, now_ms, out));
    TRY(print_one(&families[MISSING], missing, out));
    return print_one(&families[SCANNED],
                     catalog->vulns == nullptr ? 0 : catalog->vulns->scanned_ms / 1000, out);
}
