/* A leader with the web function "f", whose requests run until the test finishes them. */
#ifndef TESTS_UNIT_SCHEDULER_SERVER_KIT_H
#define TESTS_UNIT_SCHEDULER_SERVER_KIT_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "scheduler/core/base/core_internal.h"
#include "scheduler/core/invocations/attempts.h"
#include "scheduler/core/model/functions.h"
#include "scheduler/core/model/instances.h"
#include "scheduler/core/scaling/victims.h"
#include "tests/unit/scheduler/world.h"

#include <stdio.h>
#include <string.h>

#define TEST(f) cmocka_unit_test_setup_teardown(f, setup, world_teardown)
#define GET "GET / HTTP/1.1\r\n\r\n"
#define UPGRADED "HTTP/1.1 101 Switching Protocols\r\n\r\n"
#define EVENTS "HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\n"
#define DOWNLOAD "HTTP/1.1 200 OK\r\nContent-Type: text/plain\r\n\r\n"

enum { AGENT_1 = 101, TIMEOUT_MS = 120000, GRACE_MS = 30000 };

extern struct world *w;
extern uint64_t requests;

int setup(void **state);
struct function_state *function(void);
bool said(const char *text);
/* Deploys that revision with so many ready instances, numbered from `first`. */
void serve(unsigned revision, unsigned first, unsigned count);
struct attempt *send_as(const char *payload, struct id128 instance, uint64_t session);
struct attempt *send_get(void);
/* The number of the attempt's instance; 0 while it waits. */
unsigned place_of(const struct attempt *a);
void result_send(struct id128 invocation, struct id128 instance, enum status_code code);
unsigned finish(struct attempt *a, enum status_code code);
struct attempt *stream_begin(struct attempt *a, const char *head);
/* Runs with a request of 50 ms every 100 ms. None may have to wait. */
void run_with_traffic(uint64_t ms);

#endif
