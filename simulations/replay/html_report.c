#include "simulations/replay/html_report.h"

#include <math.h>
#include <string.h>

/* The last band of a plot is the sum of all groups that have no band of their own. */
enum { NAMED_MAX = 8, OTHERS = NAMED_MAX, BANDS = NAMED_MAX + 1 };
enum { WIDTH = 560, HEIGHT = 220, LEFT = 52, RIGHT = 540, TOP = 10, BOTTOM = 194 };

static const char *const colors[BANDS] = {"#3b75af", "#ef8636", "#519e3e", "#c53a32", "#8d69b8",
                                          "#84584e", "#d57dbe", "#45b3c4", "#a9adb3"};

static const char style[] =
    ":root{color-scheme:light dark}"
    "body{font:15px/1.4 system-ui,sans-serif;margin:2em auto;padding:0 1em;max-width:1200px}"
    "h1{font-size:1.5em;overflow-wrap:anywhere}h2{margin-top:1.5em;font-size:1.2em}"
    ".table{overflow:auto;max-height:42em;margin:1em 0}table{border-collapse:collapse}"
    "td,th{padding:2px 10px;text-align:right;border-bottom:1px solid #8884;white-space:nowrap;"
    "font-variant-numeric:tabular-nums}th{position:sticky;top:0;background:Canvas}"
    ".name{text-align:left}.missed{color:#d33;font-weight:bold}"
    ".plots{display:grid;gap:1em 2em;"
    "grid-template-columns:repeat(auto-fit,minmax(min(440px,100%),1fr))}"
    "figure{margin:0}figcaption{font-weight:600}svg{width:100%}"
    "text{font-size:11px;fill:currentColor}line{stroke:#8884}"
    ".key{display:inline-block;margin-right:1em;font-size:13px}"
    ".key i{display:inline-block;width:10px;height:10px;margin-right:4px}";

static const char *const captions[SERIES_COUNT] = {
    [SERIES_WAITING] = "Waiting invocations", [SERIES_INSTANCES] = "Instances",
    [SERIES_CPUS] = "Shares: CPUs at work",   [SERIES_GPUS] = "Shares: GPUs at work",
    [SERIES_GIB] = "Memory held, GiB",        [SERIES_IDLE_GIB] = "Memory of idle instances, GiB"};

/* A group is a namespace, or a function if the workload has only one namespace. */
struct plots {
    const struct figures *all;
    size_t *groups; /* for each function, the index of its group's first function */
    bool by_namespace;
    size_t named[NAMED_MAX], named_count, groups_count;
    double tops[SERIES_COUNT]; /* the same for all runs, so that they can be compared */
};

struct chart_stack {
    double tops[BANDS][TALLY_POINTS];
};

static void text_write(const char *text, FILE *out)
{
    for (; *text != '\0'; text++) {
        if (strchr("<>&", *text) != nullptr) {
            (void)fprintf(out, "&#%d;", *text);
        } else {
            (void)fputc(*text, out);
        }
    }
}

/* Names the groups that have the largest part of the instances and of the waiting. */
static void groups_choose(struct plots *p)
{
    const struct workload *w = p->all->workload;
    const struct tally *tallies = p->all->runs[0].tallies;
    double *weights = mem_must(mem_zalloc(w->functions_count, sizeof *weights));
    p->groups = figures_namespace_firsts(w);
    for (size_t i = 0; i < w->functions_count; i++) {
        p->by_namespace = p->by_namespace || p->groups[i] != 0;
    }
    for (size_t i = 0; i < w->functions_count; i++) {
        p->groups[i] = p->by_namespace ? p->groups[i] : i;
        p->groups_count += p->groups[i] == i;
        weights[p->groups[i]] +=
            1 + tallies[i].seconds[TALLY_INSTANCES] + tallies[i].seconds[TALLY_OPEN];
    }
    while (p->named_count < NAMED_MAX && p->named_count < p->groups_count) {
        size_t best = 0;
        for (size_t i = 1; i < w->functions_count; i++) {
            best = weights[i] > weights[best] ? i : best;
        }
        weights[best] = 0;
        p->named[p->named_count++] = best;
    }
    mem_free(weights);
}

static void stack_fill(const struct plots *p, const struct replay_run *run,
                       enum figures_series series, struct chart_stack *out)
{
    *out = (struct chart_stack){};
    for (size_t i = 0; i < p->all->workload->functions_count; i++) {
        size_t band = 0;
        while (band < p->named_count && p->named[band] != p->groups[i]) {
            band++;
        }
        for (size_t point = 0; point < TALLY_POINTS; point++) {
            out->tops[band][point] += figures_point(p->all->workload, run, i, series, point);
        }
    }
    for (size_t band = 1; band < BANDS; band++) {
        for (size_t point = 0; point < TALLY_POINTS; point++) {
            out->tops[band][point] += out->tops[band - 1][point];
        }
    }
}

/* Returns 1, 2 or 5 times a power of ten, so that an axis up to `top` has at most five steps. */
static double step_for(double top)
{
    double power = pow(10, floor(log10(top / 5))), steps = top / 5 / power;
    return power * (steps <= 1 ? 1 : steps <= 2 ? 2 : steps <= 5 ? 5 : 10);
}

static void tops_find(struct plots *p)
{
    struct chart_stack stack;
    for (enum figures_series series = 0; series < SERIES_COUNT; series++) {
        double top = 0;
        for (size_t run = 0; run < p->all->runs_count; run++) {
            stack_fill(p, &p->all->runs[run], series, &stack);
            for (size_t point = 0; point < TALLY_POINTS; point++) {
                top = fmax(top, stack.tops[OTHERS][point]);
            }
        }
        p->tops[series] = top;
    }
}

static double y_of(double value, double top)
{
    return BOTTOM - (BOTTOM - TOP) * value / top;
}

static void axes_write(double seconds, double top, double step, FILE *out)
{
    for (int k = 0; k * step <= top + step / 2; k++) {
        double y = y_of(k * step, top);
        (void)fprintf(out,
                      "<line x1='%d' x2='%d' y1='%.1f' y2='%.1f'/>"
                      "<text x='%d' y='%.1f' text-anchor='end'>%g</text>\n",
                      LEFT, RIGHT, y, y, LEFT - 6, y + 4, k * step);
    }
    double unit_s = seconds > 3 * 3600 ? 3600 : seconds > 300 ? 60 : 1, span = seconds / unit_s;
    const char *unit = unit_s > 60 ? "h" : unit_s > 1 ? "min" : "s";
    for (int k = 0; k * step_for(span) <= span; k++) {
        double at = k * step_for(span);
        (void)fprintf(out, "<text x='%.1f' y='%d' text-anchor='middle'>%g %s</text>\n",
                      LEFT + (RIGHT - LEFT) * at / span, BOTTOM + 18, at, unit);
    }
}

static struct name band_name(const struct plots *p, size_t band)
{
    struct name name = {"others"};
    if (band != OTHERS) {
        const struct workload_function *f = p->all->workload->functions[p->named[band]];
        name = f->name;
        if (p->by_namespace) {
            qname_namespace(f->name.text, &name);
        }
    }
    return name;
}

static size_t bands_count(const struct plots *p)
{
    return p->named_count + (p->groups_count > p->named_count);
}

static void figure_begin(const char *caption, FILE *out)
{
    (void)fprintf(out,
                  "<figure><figcaption>%s</figcaption>"
                  "<svg viewBox='0 0 %d %d' role='img' aria-label='%s over time'>\n",
                  caption, WIDTH, HEIGHT, caption);
}

static void band_write(const double values[TALLY_POINTS], double top, const char *color,
                       const char *name, FILE *out)
{
    (void)fprintf(out, "<path fill='%s' d='M%d %d", color, LEFT, BOTTOM);
    for (size_t point = 0; point < TALLY_POINTS; point++) {
        (void)fprintf(out, "V%.1fH%.1f", y_of(values[point], top),
                      LEFT + (RIGHT - LEFT) * (double)(point + 1) / TALLY_POINTS);
    }
    (void)fprintf(out, "V%dZ'><title>%s</title></path>\n", BOTTOM, name);
}

static void key_write(const char *color, const char *name, FILE *out)
{
    (void)fprintf(out, "<span class=key><i style='background:%s'></i>%s</span>\n", color, name);
}

static void machines_write(const struct workload *w, const struct replay_run *run, FILE *out)
{
    static const char *const names[] = {"booting", "ready", "floor"};
    static const char *const fills[] = {"#ef8636", "#9cc0e4", "#3b75af"};
    double bands[3][TALLY_POINTS], highest = 1;
    for (size_t point = 0; point < TALLY_POINTS; point++) {
        const struct machines_point m = figures_machines(w, run, point);
        bands[0][point] = m.ready + m.booting;
        bands[1][point] = m.ready;
        bands[2][point] = m.floor;
        highest = fmax(highest, fmax(bands[0][point], m.floor));
    }
    const size_t count = w->pools_count == 1 ? 3 : 2;
    const double step = step_for(highest), top = step * ceil(highest / step);
    figure_begin("Machines of pools", out);
    for (size_t band = 0; band < count; band++) {
        band_write(bands[band], top, fills[band], names[band], out);
    }
    axes_write(w->seconds, top, step, out);
    (void)fputs("</svg>", out);
    for (size_t band = 0; band < count; band++) {
        key_write(fills[band], names[band], out);
    }
    (void)fputs("</figure>\n", out);
}

/* Each band is drawn down to the axis, the highest first. */
static void plot_write(const struct plots *p, const struct replay_run *run,
                       enum figures_series series, FILE *out)
{
    struct chart_stack stack;
    double highest = fmax(p->tops[series], 0.01), step = step_for(highest);
    double top = step * ceil(highest / step);
    stack_fill(p, run, series, &stack);
    figure_begin(captions[series], out);
    for (size_t band = bands_count(p); band-- > 0;) {
        const struct name name = band_name(p, band);
        band_write(stack.tops[band], top, colors[band], name.text, out);
    }
    axes_write(p->all->workload->seconds, top, step, out);
    (void)fputs("</svg></figure>\n", out);
}

static void table_write(const struct figures *all,
                        void (*fill)(const struct figures *, struct sheet *), FILE *out)
{
    struct sheet sheet = {};
    fill(all, &sheet);
    sheet_write_html(&sheet, out);
    sheet_close(&sheet);
}

static void run_write(const struct plots *p, const struct replay_run *run, FILE *out)
{
    (void)fprintf(out, "<h2>%s</h2>\n<p>", run->label);
    for (size_t band = 0; band < bands_count(p); band++) {
        const struct name name = band_name(p, band);
        key_write(colors[band], name.text, out);
    }
    (void)fputs("</p><div class=plots>\n", out);
    if (p->all->workload->pools_count > 0) {
        machines_write(p->all->workload, run, out);
    }
    for (enum figures_series series = 0; series < SERIES_COUNT; series++) {
        if (series != SERIES_GPUS || p->tops[series] > 0) {
            plot_write(p, run, series, out);
        }
    }
    (void)fputs("</div>\n", out);
    const struct figures one = {.workload = p->all->workload, .runs = run, .runs_count = 1};
    table_write(&one, figures_functions, out);
    table_write(&one, figures_namespaces, out);
}

void html_report_write(const struct figures *all, const char *title, const char *note, FILE *out)
{
    struct plots p = {.all = all};
    groups_choose(&p);
    tops_find(&p);
    (void)fputs("<!doctype html>\n<html lang=en><meta charset=utf-8>"
                "<meta name=viewport content='width=device-width,initial-scale=1'>\n"
                "<title>Replay of ",
                out);
    text_write(title, out);
    (void)fprintf(out, "</title>\n<style>%s</style>\n<h1>Replay of ", style);
    text_write(title, out);
    (void)fputs("</h1>\n<p>", out);
    text_write(note, out);
    (void)fputs("</p>\n", out);
    table_write(all, figures_summary, out);
    for (size_t run = 0; run < all->runs_count; run++) {
        run_write(&p, &all->runs[run], out);
    }
    (void)fputs("</html>\n", out);
    mem_free(p.groups);
}
