#include "cli/host/host_trial.h"

#include "cli/common/child.h"
#include "common/mem.h"

#include <string.h>

static const char *text_of(const json_t *check, const char *key)
{
    const char *text = json_string_value(json_object_get(check, key));
    return text == nullptr ? "" : text;
}

static void name_of(const json_t *check, char *out, size_t size)
{
    const char *gpu = text_of(check, "gpu");
    (void)snprintf(out, size, "%s%s%s", text_of(check, "check"), gpu[0] != '\0' ? " " : "", gpu);
}

static json_t *report_get(const struct host *h, const struct host_trial *trial)
{
    const struct host_path program = host_program(h, &host_roles[HOST_AGENT]);
    char timeout[16];
    const char *argv[8] = {program.text, "check", "--timeout-ms", timeout};
    size_t count = 4;
    (void)snprintf(timeout, sizeof timeout, "%u", trial->timeout_ms);
    if (trial->config != nullptr) {
        argv[count++] = "--config";
        argv[count++] = trial->config;
    }
    argv[count] = trial->quick ? "--quick" : nullptr;
    struct child child = {};
    struct errmsg msg = {"skep-agent check printed no report"};
    json_t *report = status_is_ok(child_run(&child, argv, -1, &msg))
                         ? json_loadb((const char *)child.text.data, child.text.size, 0, nullptr)
                         : nullptr;
    child_close(&child);
    if (json_array_size(json_object_get(report, "checks")) > 0) {
        return report;
    }
    json_decref(report);
    json_t *detail = json_string(msg.text);
    return mem_must(json_pack("{s[{ss ss ss so ss s[]}]}", "checks", "check", "agent", "gpu", "",
                              "result", "failed", "detail",
                              detail != nullptr ? detail : json_string("skep-agent check failed"),
                              "fix", "", "log"));
}

json_t *host_trial_run(const struct host *h, const struct host_trial *trial, json_t *problems)
{
    json_t *report = report_get(h, trial);
    const json_t *check;
    size_t i;
    json_array_foreach(json_object_get(report, "checks"), i, check) {
        const char *fix = text_of(check, "fix");
        char name[512];
        name_of(check, name, sizeof name);
        if (strcmp(text_of(check, "result"), "failed") == 0) {
            (void)json_array_append_new(
                problems, mem_must(json_sprintf("%s: %s%s%s", name, text_of(check, "detail"),
                                                fix[0] != '\0' ? "; fix: " : "", fix)));
        }
    }
    return report;
}

void host_trial_print(const json_t *checks)
{
    const json_t *check;
    size_t i, in_use = 0;
    json_array_foreach(checks, i, check) {
        char name[512];
        name_of(check, name, sizeof name);
        (void)printf("%-10s %-16s ", text_of(check, "result"), name);
        output_text(stdout, text_of(check, "detail"));
        if (text_of(check, "fix")[0] != '\0') {
            (void)printf("\n%-27s fix: ", "");
            output_text(stdout, text_of(check, "fix"));
        }
        (void)putchar('\n');
        in_use += strcmp(text_of(check, "check"), "gpu") == 0 &&
                  strcmp(text_of(check, "result"), "skipped") == 0;
    }
    if (in_use > 0) {
        (void)printf("note: %zu GPU%s in use and not checked\n", in_use,
                     in_use == 1 ? " is" : "s are");
    }
}
