FROM base
WORKDIR /app
COPY . .
COPY *.md missing* src/*.p[xy] /matches/
COPY --exclude=**/lib --exclude=**/*.sh src /without
COPY --link README.md /linked/
COPY ["data/two words.txt", "/spaced name"]
COPY latest /followed
COPY src/lib data /merged/
COPY README.md /opt
ADD src/main.py private.txt /added/
