Words.class: Words.java
	javac --release 25 $<

clean:
	rm -f *.class
