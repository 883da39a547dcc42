/* A scheduler, s2, in a loop of its own with the net fixture, whose server is s1. */
#ifndef TESTS_COMPONENT_MEMBERS_SERVER_FIXTURE_H
#define TESTS_COMPONENT_MEMBERS_SERVER_FIXTURE_H

#include "common/config/config.h"
#include "common/mem.h"
#include "proto/codec.h"
#include "scheduler/server/server.h"
#include "tests/component/net/net_fixture.h"

struct server_fixture {
    struct net_fixture net;
    char folder[64];
    const char *ca_key; /* the configuration's, below the folder; NULL: ca.key, which is there */
    struct test_certificate certificate;
    struct scheduler_config *config;
    struct server *server;
    struct arena arena; /* of the last message */
    uint64_t request;   /* the last one */
    bool stopped;
};

/* Writes a file of mode 0600 into the fixture's folder, which server_fixture_open makes. */
void server_fixture_file(const struct server_fixture *f, const char *name, const char *text);
/* Starts the scheduler. section is added to its configuration, which has no peers, no roles, and
 * no cluster key unless the section has one. before, when it is not NULL, is called first: the
 * folder is there. */
void server_fixture_open(struct server_fixture *f, const char *section,
                         void (*before)(struct server_fixture *f));
/* Stops the scheduler, and removes the folder; 0: all went well. */
int server_fixture_close(struct server_fixture *f);

/* Connects e to the scheduler, and says hello; address: where e says that it is reached. */
void server_fixture_connect(struct server_fixture *f, struct end *e, const char *address);
/* Says the hello of a build that speaks up to this version. A scheduler's has no log yet. */
void server_fixture_hello(struct end *e, uint32_t version_max, const char *address);
void server_fixture_send(struct end *e, const struct message *m);
/* The last message that e got, when it is of that type; NULL otherwise. */
const struct message *server_fixture_last(struct server_fixture *f, const struct end *e,
                                          enum message_type type, struct message *m);
/* Sends m as the net fixture's client, and waits for its answer, a message of that type. */
void server_fixture_ask(struct server_fixture *f, struct message *m, enum message_type type,
                        struct message *answer);
/* The function "f", whose code is one chunk. It borrows the digest. */
struct function_spec server_fixture_spec(const struct digest *chunk, uint64_t bytes);
/* That client deploys "f", once the scheduler leads. */
void server_fixture_deploy(struct server_fixture *f);

#endif
