skep_fuzz(web_json_fuzz SOURCES web_json_fuzz.c LINK scheduler_web_json PkgConfig::jansson CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/web_json_fuzz)
