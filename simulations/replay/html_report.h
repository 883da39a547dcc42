/* The report of a replay as one HTML page with inline SVG plots. The page has no script and loads
 * nothing.
 *
 * Thread: the owner's. Write errors stay in the stream. */
#ifndef SIMULATIONS_REPLAY_HTML_REPORT_H
#define SIMULATIONS_REPLAY_HTML_REPORT_H

#include "simulations/replay/figures.h"

void html_report_write(const struct figures *all, const char *title, const char *note, FILE *out);

#endif
