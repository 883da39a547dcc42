skep_fuzz(egress_rule_fuzz SOURCES egress_rule_fuzz.c LINK agent_egress CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/egress_rule_fuzz)
skep_fuzz(egress_cell_fuzz SOURCES egress_cell_fuzz.c LINK agent_egress CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/egress_cell_fuzz)
skep_fuzz(open_ports_fuzz SOURCES open_ports_fuzz.c LINK agent_egress CORPUS ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus/open_ports_fuzz)
