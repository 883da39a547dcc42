set(corpus ${CMAKE_SOURCE_DIR}/tests/fuzz/corpus)
skep_fuzz(link_frame_fuzz SOURCES frame_fuzz.c LINK skep_net CORPUS ${corpus}/link_frame_fuzz)
skep_fuzz(link_certificate_fuzz
  SOURCES certificate_fuzz.c
  LINK skep_net
  CORPUS ${corpus}/link_certificate_fuzz)
skep_fuzz(link_lane_fuzz SOURCES lane_fuzz.c LINK skep_net CORPUS ${corpus}/link_lane_fuzz)
