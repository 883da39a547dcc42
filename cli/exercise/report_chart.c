/* The timeline of a report, as SVG: a lane for each fault, then throughput, then latency. The
 * chart contains numbers and the names of faults, but no text of a user. */
#include "cli/exercise/report_forms.h"

#include "common/readable.h"

#include <inttypes.h>
#include <math.h>

enum {
    WIDTH = 960,
    LEFT = 56,
    RIGHT = WIDTH - 16,
    LANE = 22,
    TITLE = 46, /* above a panel */
    PANEL = 132,
    AXIS = 46,
    TICKS_MAX = 12,
    LATENCY_US_MIN = 100,
};

struct chart {
    FILE *to;
    const struct report *report;
    uint64_t end_us;
    int top, bottom; /* of the area that all panels span */
    struct report_series series[2];
};

static const char *const kinds[] = {"spawns", "calls"};

static double x_of(const struct chart *c, uint64_t us)
{
    return LEFT + (double)(us < c->end_us ? us : c->end_us) * (RIGHT - LEFT) / (double)c->end_us;
}

/* The least of 1, 2, 5, 10, 20, ... that is at least the value. */
static uint64_t round_up(uint64_t value)
{
    uint64_t power = 1;
    while (5 * power < value) {
        power *= 10;
    }
    return power >= value ? power : 2 * power >= value ? 2 * power : 5 * power;
}

static void label(const struct chart *c, double x, double y, const char *anchor, const char *text)
{
    (void)fprintf(c->to, "<text x=\"%.1f\" y=\"%.1f\" text-anchor=\"%s\">%s</text>\n", x, y, anchor,
                  text);
}

static void box(const struct chart *c, const char *style, struct span span, double y, double height)
{
    double x = x_of(c, span.from_us), width = x_of(c, span.to_us) - x;
    (void)fprintf(c->to,
                  "<rect class=\"%s\" x=\"%.1f\" y=\"%.1f\" width=\"%.1f\" height=\"%.1f\"/>\n",
                  style, x, y, width > 3 ? width : 3, height);
}

static void level(const struct chart *c, double y, const char *text)
{
    (void)fprintf(c->to, "<path class=\"grid\" d=\"M%d %.1fH%d\"/>", LEFT, y, RIGHT);
    label(c, LEFT - 8, y + 4, "end", text);
}

static void title(const struct chart *c, int y, const char *text)
{
    (void)fprintf(c->to, "<text class=\"title\" x=\"%d\" y=\"%d\">%s</text>\n", LEFT, y - 10, text);
}

static void axis_draw(const struct chart *c)
{
    uint64_t step_s = round_up(c->end_us / 1000000 / TICKS_MAX + 1);
    for (uint64_t s = 0; s * 1000000 <= c->end_us; s += step_s) {
        char text[READABLE_BYTES];
        (void)snprintf(text, sizeof text, "%" PRIu64 "s", s);
        double x = x_of(c, s * 1000000);
        (void)fprintf(c->to, "<path class=\"grid\" d=\"M%.1f %dv5\"/>", x, c->bottom);
        label(c, x, c->bottom + 18, "middle", text);
    }
}

static bool is_fault(const struct trial_step *s)
{
    return s->ordered && s->step->fault != STEP_WAIT;
}

static void faults_draw(const struct chart *c)
{
    const struct exercise_trial *t = c->report->trial;
    title(c, c->top, "Faults");
    int y = c->top;
    for (size_t i = 0; i < t->steps_count; i++) {
        const struct trial_step *s = &t->steps[i];
        if (!is_fault(s)) {
            continue;
        }
        const struct span span = {s->ordered_us, s->ended_us};
        char text[64];
        (void)snprintf(text, sizeof text, "step %zu: %s", i + 1, step_fault_name(s->step->fault));
        box(c, "band", span, y, c->bottom - y);
        box(c, "fault", span, y, LANE - 8);
        double from = x_of(c, span.from_us);
        if (from > LEFT + 120) {
            label(c, from - 6, y + 11, "end", text);
        } else {
            label(c, x_of(c, span.to_us) + 9, y + 11, "start", text);
        }
        y += LANE;
    }
}

static double point_x(const struct chart *c, const struct report_series *s, size_t i)
{
    return x_of(c, s->from_us + i * s->interval_us + s->interval_us / 2);
}

static void throughput_draw(const struct chart *c, int top)
{
    const struct report_series *s = c->series;
    uint64_t most = 0;
    for (size_t i = 0; i < s->count; i++) {
        const uint64_t values[] = {s[0].points[i].succeeded, s[1].points[i].succeeded,
                                   s[0].points[i].failed + s[1].points[i].failed};
        for (size_t k = 0; k < 3; k++) {
            most = values[k] > most ? values[k] : most;
        }
    }
    const uint64_t step = round_up(most * 1000000 / s->interval_us / 4 + 1);
    const double scale = PANEL / (4.0 * (double)step) * 1e6 / (double)s->interval_us;
    title(c, top, "Successful and failed requests per second");
    for (uint64_t k = 0; k <= 4; k++) {
        char text[READABLE_BYTES];
        (void)snprintf(text, sizeof text, "%" PRIu64, k * step);
        level(c, top + PANEL - (double)k * PANEL / 4, text);
    }
    for (size_t i = 0; i < s->count; i++) {
        double height = (double)(s[0].points[i].failed + s[1].points[i].failed) * scale;
        uint64_t from_us = s->from_us + i * s->interval_us;
        if (height > 0) {
            height = height > 2 ? height : 2;
            box(c, "failed", (struct span){from_us, from_us + s->interval_us * 4 / 5},
                top + PANEL - height, height);
        }
    }
    const struct findings *f = c->report->findings;
    for (size_t k = 0; k < 2; k++) {
        (void)fprintf(c->to, "<polyline class=\"line %s\" points=\"", kinds[k]);
        for (size_t i = 0; i < s->count && (k == 0 ? f->spawns : f->calls).count > 0; i++) {
            (void)fprintf(c->to, "%.1f,%.1f ", point_x(c, s, i),
                          top + PANEL - (double)s[k].points[i].succeeded * scale);
        }
        (void)fputs("\"/>\n", c->to);
    }
}

/* Powers of ten above LATENCY_US_MIN. */
static double decades_of(uint64_t us)
{
    return us > LATENCY_US_MIN ? log10((double)us / LATENCY_US_MIN) : 0;
}

static void latency_draw(const struct chart *c, int top)
{
    const struct report_series *s = c->series;
    int decades = 4;
    for (size_t i = 0; i < 2 * s->count; i++) {
        while (decades_of(s[i % 2].points[i / 2].max_us) > decades) {
            decades++;
        }
    }
    char interval[READABLE_BYTES], text[96];
    readable_duration(s->interval_us, interval);
    (void)snprintf(text, sizeof text, "Latency of the slowest request in each %s (logarithmic)",
                   interval);
    title(c, top, text);
    uint64_t us = LATENCY_US_MIN;
    for (int k = 0; k <= decades; k++, us *= 10) {
        readable_duration(us, text);
        level(c, top + PANEL - (double)k * PANEL / decades, text);
    }
    for (size_t k = 0; k < 2; k++) {
        (void)fprintf(c->to, "<polyline class=\"line %s\" points=\"", kinds[k]);
        for (size_t i = 0; i < s->count; i++) {
            if (s[k].points[i].sent > 0) {
                (void)fprintf(c->to, "%.1f,%.1f ", point_x(c, s, i),
                              top + PANEL - decades_of(s[k].points[i].max_us) * PANEL / decades);
            }
        }
        (void)fputs("\"/>\n", c->to);
    }
}

static void legend_draw(const struct chart *c)
{
    const int y = c->bottom + AXIS - 8;
    int x = LEFT;
    for (size_t k = 0; k < 2; k++, x += 100) {
        (void)fprintf(c->to, "<path class=\"line %s\" d=\"M%d %dh18\"/>", kinds[k], x, y - 4);
        label(c, x + 24, y, "start", kinds[k]);
    }
    static const char *const areas[][2] = {{"failed", "failed"}, {"gap", "client saw nothing"}};
    for (size_t k = 0; k < (c->report->findings->gaps_count > 0 ? 2U : 1U); k++, x += 100) {
        (void)fprintf(c->to, "<path class=\"%s\" d=\"M%d %dh18v10h-18z\"/>", areas[k][0], x, y - 9);
        label(c, x + 24, y, "start", areas[k][1]);
    }
}

void report_chart(const struct report *r, FILE *to)
{
    const struct exercise_trial *t = r->trial;
    const struct findings *f = r->findings;
    int lanes = 0;
    for (size_t i = 0; i < t->steps_count; i++) {
        lanes += is_fault(&t->steps[i]) ? LANE : 0;
    }
    struct chart c = {.to = to,
                      .report = r,
                      .end_us = (f != nullptr ? f->to_us : t->ended_us) + 1,
                      .top = LANE,
                      .bottom = LANE + lanes + (f != nullptr ? 2 * (TITLE + PANEL) : 0)};
    (void)fprintf(to, "<svg viewBox=\"0 0 %d %d\" role=\"img\" aria-label=\"Timeline\">\n", WIDTH,
                  c.bottom + AXIS);
    faults_draw(&c);
    axis_draw(&c);
    if (f != nullptr) {
        for (size_t i = 0; i < f->gaps_count; i++) {
            box(&c, "gap", (struct span){f->gaps[i].from_us, f->gaps[i].to_us}, c.top,
                c.bottom - c.top);
        }
        report_series_fill(&c.series[0], f, &f->spawns);
        report_series_fill(&c.series[1], f, &f->calls);
        throughput_draw(&c, c.top + lanes + TITLE);
        latency_draw(&c, c.bottom - PANEL);
        legend_draw(&c);
    }
    (void)fputs("</svg>\n", to);
}
