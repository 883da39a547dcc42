/* A report as one HTML page. The page has no script and loads nothing. */
#include "cli/exercise/report_forms.h"

#include "cli/exercise/workload.h"
#include "common/utf8.h"

#include <string.h>

static const char head[] =
    "<!doctype html>\n<html lang=\"en\"><head><meta charset=\"utf-8\">\n"
    "<meta http-equiv=\"Content-Security-Policy\" content=\"default-src 'none'; style-src "
    "'unsafe-inline'\">\n"
    "<meta name=\"viewport\" content=\"width=device-width, initial-scale=1\">\n<style>\n"
    "body{font:15px/1.45 system-ui,sans-serif;color:#1c2330;background:#fff;max-width:960px;"
    "margin:2.5rem auto;padding:0 1.5rem;print-color-adjust:exact}\n"
    "h1{font-size:1.9rem;margin:0 0 1rem}\n"
    "h2{font-size:1.1rem;margin:2rem 0 .5rem;break-after:avoid}\n"
    ".kind,.caption{color:#566173;font-size:.87rem;margin:.4rem 0}\n"
    ".verdict{padding:.8rem 1.1rem;border-left:6px solid;background:#f5f6f8}\n"
    ".verdict b{font-size:1.3rem;text-transform:uppercase;letter-spacing:.03em}\n"
    ".verdict p{margin:.1rem 0 0;color:#1c2330;overflow-wrap:anywhere}\n"
    ".good{color:#14703c}.bad{color:#b3261e}.open{color:#8a5a00}\n"
    "table{border-collapse:collapse;width:100%;font-size:.92rem;"
    "font-variant-numeric:tabular-nums}\n"
    "th,td{text-align:left;vertical-align:top;padding:.32rem 1rem .32rem 0;"
    "border-bottom:1px solid #e1e4ea}\n"
    "th{color:#566173;font-weight:600;white-space:nowrap}td:last-child{overflow-wrap:anywhere}\n"
    "td.good,td.bad,td.open{font-weight:600}tr,svg,pre{break-inside:avoid}\n"
    "section{overflow-x:auto}\n"
    "pre{background:#f5f6f8;padding:.8rem 1rem;font-size:.8rem;white-space:pre-wrap;"
    "overflow-wrap:anywhere}\n"
    "svg{width:100%;height:auto;font-size:12px}svg text{fill:#566173}\n"
    "svg .title{fill:#1c2330;font-weight:600}.grid{stroke:#e1e4ea}\n"
    ".spawns{stroke:#1f62b8}.calls{stroke:#c2600a;stroke-dasharray:4 "
    "5}.line{fill:none;stroke-width:1.6;"
    "stroke-linejoin:round;stroke-linecap:round}\n"
    ".failed{fill:#b3261e}.fault{fill:#6d3fc0}.band{fill:#6d3fc0;opacity:.12}"
    ".gap{fill:#566173;opacity:.25}\n"
    "</style>\n";

/* Bytes that are not UTF-8, and control characters, become '?'. */
static void escaped(FILE *to, const char *text)
{
    while (*text != '\0') {
        size_t size = utf8_size(text);
        if (strchr("<>&\"'", *text) != nullptr) {
            (void)fprintf(to, "&#%d;", *text);
        } else if (size == 0 || ((unsigned char)*text < ' ' && *text != '\n' && *text != '\t')) {
            (void)fputc('?', to);
        } else {
            (void)fwrite(text, 1, size, to);
        }
        text += size == 0 ? 1 : size;
    }
}

static void element(FILE *to, const char *tag, const char *style, const char *text)
{
    (void)fprintf(to, style != nullptr ? "<%s class=\"%s\">" : "<%s%.0s>", tag,
                  style != nullptr ? style : "");
    escaped(to, text);
    (void)fprintf(to, "</%s>", tag);
}

static const char *style_of(enum verdict v)
{
    return v == VERDICT_NONE           ? nullptr
           : v == VERDICT_PASSED       ? "good"
           : v == VERDICT_NOT_MEASURED ? "open"
                                       : "bad";
}

static void row_write(FILE *to, const char *const *cells, const char *first, const char *other,
                      enum verdict v)
{
    (void)fputs("<tr>", to);
    for (size_t i = 0; i < REPORT_COLUMNS_MAX && cells[i] != nullptr; i++) {
        bool last = i + 1 == REPORT_COLUMNS_MAX || cells[i + 1] == nullptr;
        element(to, i == 0 && !last ? first : other, last ? style_of(v) : nullptr, cells[i]);
    }
    (void)fputs("</tr>\n", to);
}

static void table_write(FILE *to, const struct report_table *t)
{
    if (t->count == 0) {
        return;
    }
    (void)fputs("<section>", to);
    element(to, "h2", nullptr, t->title);
    (void)fputs("<table>\n", to);
    bool headed = t->headings[0] != nullptr;
    if (headed) {
        row_write(to, t->headings, "th", "th", VERDICT_NONE);
    }
    for (size_t i = 0; i < t->count; i++) {
        row_write(to, t->rows[i].cells, headed ? "td" : "th", "td", t->rows[i].verdict);
    }
    (void)fputs("</table>", to);
    if (t->caption != nullptr) {
        element(to, "p", "caption", t->caption);
    }
    (void)fputs("</section>\n", to);
}

static void verdict_write(FILE *to, const struct exercise_trial *t)
{
    const char *style = style_of(workload_is_platform_only(t) ? VERDICT_NOT_MEASURED : t->verdict);
    (void)fprintf(to, "<div class=\"verdict %s\">", style != nullptr ? style : "");
    element(to, "b", nullptr, workload_verdict_name(t));
    element(to, "p", nullptr,
            t->verdict != VERDICT_PASSED || t->why[0] != '\0' ? t->why
            : t->steps_count > 0
                ? "Each fault was seen to take effect, and each criterion was measured and met."
                : "Each criterion was measured and met.");
    (void)fputs("</div>\n", to);
}

static void proof_write(FILE *to, const struct report *r)
{
    (void)fputs("<h2>Verify this report</h2><p>The file that ends in .sha256 lists the digest of "
                "each file of this report. The record <code>exercise.end</code> in the cluster's "
                "signed audit log has the digest of that list. Each command must succeed:</p>\n"
                "<pre>list=",
                to);
    escaped(to, r->stem);
    (void)fputs(".sha256\nsha256sum -c $list\n"
                "skep audit export --to audit &amp;&amp; skep audit verify audit\n"
                "grep \"exercise.end.*sha256=$(sha256sum &lt; $list | cut -c1-64)\" "
                "audit/records.jsonl</pre>\n"
                "<p class=\"caption\">This proves who reported what and when. It does not prove "
                "that they measured honestly.</p>\n",
                to);
}

void report_html(const struct report *r, FILE *to)
{
    const struct exercise_trial *t = r->trial;
    (void)fputs(head, to);
    element(to, "title", nullptr, r->stem);
    (void)fputs("</head><body>\n", to);
    element(to, "p", "kind", "Skep continuity exercise");
    element(to, "h1", nullptr, t->exercise->name);
    verdict_write(to, t);
    for (size_t i = 0; i < REPORT_PARTS; i++) {
        if (i == REPORT_STEPS && t->steps_count > 0) {
            element(to, "h2", nullptr, "Timeline");
            report_chart(r, to);
        }
        table_write(to, &r->tables[i]);
    }
    element(to, "h2", nullptr, "Exercise file");
    element(to, "pre", nullptr, r->file);
    proof_write(to, r);
    (void)fputs("</body></html>\n", to);
}
