skep_test(http_session_test SOURCES session_test.c LINK skep_http)
skep_test(open_requests_test SOURCES open_requests_test.c LINK scheduler_web_upstream)
