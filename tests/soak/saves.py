"""Saved sandboxes. Each piece continues the save KEPT, so its layers pile up and are merged."""

import contextlib

from app import skep
from interruptions import REQUEST_SECONDS, Interrupted
from record import expect
from roots import Shell

KEPT = "kept"


def _run(box, script):
    done = box.run(["sh", "-ec", script], timeout=REQUEST_SECONDS)
    if done.timed_out:
        raise Interrupted("timed out")
    assert done.code == 0, done
    return done.stdout.decode().splitlines()


def _change(box, journal, word):
    """Edits, deletes and adds a file, and returns the new journal."""
    _run(box, f"echo {word} >>/etc/journal; rm /srv/*; echo {word} | tee /srv/{word} >/var/{word}")
    return [*journal, word]


def _journal(box):
    """Returns the changes that the sandbox has. The files of all layers must agree with them."""
    script = "for at in /etc/journal /srv /var; do echo $(find $at -type f | xargs -r cat); done"
    journal, last, added = map(str.split, _run(box, script))
    expect((last, sorted(added)), (journal[-1:], sorted(journal[1:])), "the files of the sandbox")
    return journal


class Saves(Shell):
    def __init__(self, app):
        super().__init__(app, "desk", root="writable", isolation="cell",
                         sandbox={"max": 10, "idle": "30s"})
        self.undeleted = {KEPT}  # the names that may exist
        self._start = None  # KEPT, once that is acknowledged
        self._possible = [["base"]]  # the last acknowledged journal of KEPT, and those sent since

    @contextlib.contextmanager
    def _sandbox(self, saved):
        try:
            with self.function.sandbox(saved=saved, timeout="2m", wait=REQUEST_SECONDS) as box:
                yield box
        except skep.Gone:
            raise Interrupted("Gone") from None

    def _kept_journal(self, box):
        journal = _journal(box)
        assert journal in self._possible, (
            f"the save ends with {journal[-3:]} instead of {self._possible[0][-3:]}")
        return journal

    def verify_kept(self):
        with self._sandbox(KEPT) as box:
            self._kept_journal(box)

    def piece(self, text):
        word = f"{text}-of-{self.app.namespace}"
        with self._sandbox(self._start) as box:
            journal = _change(box, self._kept_journal(box), word)
            self._possible.append(journal)
            box.save(KEPT)
            self._start, self._possible = KEPT, [journal]
            journal = _change(box, journal, f"{word}-draft")
            self.undeleted.add(text)
            box.save(text)
            _change(box, journal, f"{word}-unsaved")
        with self._sandbox(text) as box:
            self.function.delete_saved(text)
            self.undeleted.remove(text)
            expect(_journal(box), journal, "the journal of a sandbox whose save is deleted")
        with contextlib.suppress(skep.Invalid), self._sandbox(text):
            raise AssertionError(f"a sandbox has started from the deleted save {text}")
