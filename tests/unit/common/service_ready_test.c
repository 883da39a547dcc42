#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include "common/service_ready.h"

#include <netinet/in.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include <cmocka.h>

enum { PASSED_FD = 3, MANAGER_FD = 100 };

/* Passes a new socket as systemd does, which keeps a descriptor of its own. */
static struct sockaddr_in socket_pass(pid_t to)
{
    struct sockaddr_in a = {.sin_family = AF_INET, .sin_addr.s_addr = htonl(INADDR_LOOPBACK)};
    socklen_t size = sizeof a;
    char pid[16];
    int fd = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&a, size), 0);
    assert_int_equal(listen(fd, 1), 0);
    assert_int_equal(getsockname(fd, (struct sockaddr *)&a, &size), 0);
    assert_int_equal(dup2(fd, MANAGER_FD), MANAGER_FD);
    assert_int_equal(close(fd), 0);
    assert_int_equal(dup2(MANAGER_FD, PASSED_FD), PASSED_FD);
    (void)snprintf(pid, sizeof pid, "%d", (int)to);
    assert_int_equal(setenv("LISTEN_PID", pid, 1), 0);
    assert_int_equal(setenv("LISTEN_FDNAMES", "listen", 1), 0);
    return a;
}

static bool manager_listens(void)
{
    int on = 0;
    socklen_t size = sizeof on;
    assert_int_equal(getsockopt(MANAGER_FD, SOL_SOCKET, SO_ACCEPTCONN, &on, &size), 0);
    return on != 0;
}

static void a_stored_socket_is_taken_once(void **)
{
    const struct sockaddr_in a = socket_pass(getpid());
    assert_int_equal(service_socket_take((const struct sockaddr *)&a, sizeof a), PASSED_FD);
    assert_int_equal(service_socket_take((const struct sockaddr *)&a, sizeof a), -1);
    assert_true(manager_listens());
}

static void a_socket_for_another_process_is_left_alone(void **)
{
    const struct sockaddr_in a = socket_pass(getpid() + 1);
    assert_int_equal(service_socket_take((const struct sockaddr *)&a, sizeof a), -1);
    assert_true(manager_listens());
}

static void a_socket_of_another_address_stops_listening(void **)
{
    struct sockaddr_in a = socket_pass(getpid());
    a.sin_addr.s_addr = htonl(INADDR_ANY);
    assert_int_equal(service_socket_take((const struct sockaddr *)&a, sizeof a), -1);
    assert_false(manager_listens());
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stored_socket_is_taken_once),
        cmocka_unit_test(a_socket_for_another_process_is_left_alone),
        cmocka_unit_test(a_socket_of_another_address_stops_listening),
    };
    return cmocka_run_group_tests(tests, nullptr, nullptr);
}
