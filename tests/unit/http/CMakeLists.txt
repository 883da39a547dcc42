skep_test(http_session_test SOURCES session_test.c LINK skep_http)
