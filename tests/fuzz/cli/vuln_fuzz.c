/* The same bytes as a scanner's report, a list of exploited vulnerabilities, an inventory and each
 * kind of package file. The cluster accepts whatever these decoders return. */
#include "cli/vuln/scan_result.h"
#include "common/check.h"
#include "common/vuln/package_files.h"
#include "scheduler/state/vulns.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = bytes_of(data, size);
    struct package_inventory found = {.count = 0};
    struct package_summary summary;
    struct buffer text = {};
    status_ignore(package_inventory_check(input, &summary, nullptr));
    for (enum package_file kind = 0; kind < PACKAGE_FILES; kind++) {
        package_file_read(kind, input, &found);
    }
    CHECK(status_is_ok(package_inventory_finish(&found, &text)));
    const struct bytes inventory = bytes_of(text.data, text.size);
    CHECK(status_is_ok(package_inventory_check(inventory, &summary, nullptr)));

    struct exploited_list exploited = {nullptr};
    struct scan_result r;
    status_ignore(exploited_list_parse(input, &exploited, nullptr));
    if (status_is_ok(scan_result_parse(input, inventory, &exploited, &r, nullptr))) {
        for (size_t i = 0; i < r.count; i++) {
            const struct vuln_report report = {.matches = &r.matches[i], .matches_count = 1};
            CHECK(status_is_ok(vuln_report_check(&report, nullptr)));
        }
        scan_result_close(&r);
    }
    exploited_list_close(&exploited);
    buffer_close(&text);
    return 0;
}
