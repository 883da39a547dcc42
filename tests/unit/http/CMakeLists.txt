skep_test(http_session_test SOURCES session_test.c LINK skep_http)
skep_test(open_requests_test SOURCES open_requests_test.c LINK scheduler_web_upstream)
skep_test(request_input_test SOURCES request_input_test.c LINK skep_http scheduler_web_json)
