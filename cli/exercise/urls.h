/* The URLs that users have, and the gateways to which each leads from this machine. A browser has
 * only its URL, so a lost gateway is judged by these.
 *
 * Thread: the trial's. Resolving a name blocks. */
#ifndef CLI_EXERCISE_URLS_H
#define CLI_EXERCISE_URLS_H

#include "cli/exercise/view.h"
#include "cli/exercise/workload.h"
#include "scheduler/backup/curl_lib.h"

/* Reads the gateways' own URLs, that of invitations, and those of the web functions. */
struct status urls_read(struct exercise_trial *t, struct leader_link *link, struct errmsg *msg);
/* Adds a URL, and finds its gateways among the URL_OF_GATEWAY that were added before. `owner` names
 * the gateway or the function; "" for the other kinds. Borrowed until trial_close. */
const struct trial_url *urls_add(struct exercise_trial *t, enum url_kind kind, const char *url,
                                 const char *owner);
/* The first URL of that kind; NULL: there is none. */
const struct trial_url *urls_find(const struct exercise_trial *t, enum url_kind kind);
/* "example.org" of "https://example.org:8443/path"; "" for what is no URL. */
const char *url_host(struct exercise_trial *t, const char *url);

/* Performs a request for the URL, and tries its addresses in turn until one connects, as a browser
 * does. u may be NULL. Any thread may call it. */
CURLcode url_perform(const struct trial_url *u, CURL *easy);

/* Whether the URL can lead to no other gateway than this one. */
bool url_needs_gateway(const struct trial_url *u, const char *gateway);
/* The steps that hit a gateway to which the URL may lead. */
uint32_t url_steps(const struct exercise_trial *t, const struct trial_url *u);
/* The same for all URLs in a command. */
uint32_t urls_command_steps(struct exercise_trial *t, const char *command);

/* Adds the URL's subject, with its limit and the steps that hit it. The caller measures it. */
struct subject *url_subject_add(struct exercise_trial *t, const struct trial_url *u);
/* Gives a measured subject its remedy, if it was not served. */
void url_subject_explain(struct exercise_trial *t, const struct trial_url *u, struct subject *s);

#endif
