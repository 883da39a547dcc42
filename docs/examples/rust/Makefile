# SKEP_LIB: where libskep_runner.a is.
SKEP_LIB ?= /usr/local/lib

words: main.rs
	rustc --edition 2024 -O -C strip=symbols -C target-feature=+crt-static -L $(SKEP_LIB) -o $@ $<

clean:
	rm -f words
