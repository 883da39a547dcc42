# SKEP_INCLUDE and SKEP_LIB: where skep_runner.h and libskep_runner.a are.
SKEP_INCLUDE ?= /usr/local/include
SKEP_LIB ?= /usr/local/lib

words: main.go go.mod
	CGO_CFLAGS="-O2 -I$(SKEP_INCLUDE)" CGO_LDFLAGS="-L$(SKEP_LIB)" go build -buildvcs=false -ldflags=-extldflags=-static -o $@ .

clean:
	rm -f words
