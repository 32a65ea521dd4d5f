"""Two replicas of a library in this process. Each has a document in memory, and a synced log."""

import importlib
import json
import os
import time
from abc import ABC, abstractmethod
from contextlib import ExitStack
from pathlib import Path
from typing import Any

from .workloads import Fields, Records


class Document(ABC):
    """A map of maps, whose nested objects merge member by member."""

    @abstractmethod
    def write(self, records: Records) -> None: ...

    @abstractmethod
    def version(self) -> bytes: ...

    @abstractmethod
    def update_since(self, version: bytes) -> bytes: ...

    @abstractmethod
    def apply(self, update: bytes) -> None: ...

    @abstractmethod
    def read(self) -> Any: ...


class Loro(Document):
    package = "loro"

    def __init__(self) -> None:
        self.loro = importlib.import_module(self.package)
        self.doc = self.loro.LoroDoc()
        self.root = self.doc.get_map("records")

    def patch(self, target: Any, fields: Fields) -> None:
        for name, value in fields.items():
            if not isinstance(value, dict):
                target.insert(name, value)
            elif child := target.get(name):
                self.patch(child.container, value)
            else:
                self.patch(target.insert_container(name, self.loro.LoroMap()), value)

    def write(self, records: Records) -> None:
        self.patch(self.root, records)
        self.doc.commit()

    def version(self) -> bytes:
        return bytes(self.doc.oplog_vv.encode())

    def update_since(self, version: bytes) -> bytes:
        # A snapshot is the fast way into an empty document.
        if version == self.loro.VersionVector().encode():
            return bytes(self.doc.export(self.loro.ExportMode.Snapshot()))
        since = self.loro.VersionVector.decode(version)
        return bytes(self.doc.export(self.loro.ExportMode.Updates(since)))

    def apply(self, update: bytes) -> None:
        self.doc.import_(update)

    def read(self) -> Any:
        return self.root.get_deep_value()


class Yrs(Document):
    package = "pycrdt"

    def __init__(self) -> None:
        self.pycrdt = importlib.import_module(self.package)
        self.doc = self.pycrdt.Doc()
        self.root = self.doc.get("records", type=self.pycrdt.Map)

    def patch(self, target: Any, fields: Fields) -> None:
        for name, value in fields.items():
            if not isinstance(value, dict):
                target[name] = value
                continue
            try:
                child = target[name]
            except KeyError:
                child = target[name] = self.pycrdt.Map()
            self.patch(child, value)

    def write(self, records: Records) -> None:
        with self.doc.transaction():
            self.patch(self.root, records)

    def version(self) -> bytes:
        return bytes(self.doc.get_state())

    def update_since(self, version: bytes) -> bytes:
        return bytes(self.doc.get_update(version))

    def apply(self, update: bytes) -> None:
        self.doc.apply_update(update)

    def read(self) -> Any:
        return self.root.to_py()


class Libraries:
    """Each step returns its CPU seconds. They include the parsing and printing of JSON."""

    def __init__(self, kind: type[Document], directory: Path, cleanup: ExitStack) -> None:
        self.documents = [kind(), kind()]
        self.logs = [cleanup.enter_context((directory / name).open("wb", 0)) for name in "ab"]
        self.nothing = self.documents[0].version()

    def log(self, side: int, update: bytes) -> None:
        self.logs[side].write(update)
        os.fdatasync(self.logs[side].fileno())

    def write(self, side: int, batches: list[Records], is_new: bool) -> float:
        bodies = [json.dumps(batch) for batch in batches]
        document = self.documents[side]
        began = time.process_time()
        for body in bodies:
            before = document.version()
            document.write(json.loads(body))
            self.log(side, document.update_since(before))
        return time.process_time() - began

    def separate(self) -> None:
        """Libraries exchange nothing by themselves."""

    def merge(self) -> tuple[float, int]:
        """Also returns the bytes of both directions."""
        began = time.process_time()
        versions = [document.version() for document in self.documents]
        updates = [self.documents[1 - side].update_since(versions[side]) for side in (0, 1)]
        for side, update in enumerate(updates):
            self.documents[side].apply(update)
            self.log(side, update)
        return time.process_time() - began, sum(map(len, versions + updates))

    def read(self, side: int) -> tuple[float, Records]:
        began = time.process_time()
        text = json.dumps(self.documents[side].read())
        return time.process_time() - began, json.loads(text)

    def stop(self) -> float:
        """Replaces each log by a snapshot, so that the next start would be quick."""
        began = time.process_time()
        for side, document in enumerate(self.documents):
            self.logs[side].seek(0)
            self.logs[side].truncate()
            self.log(side, document.update_since(self.nothing))
        return time.process_time() - began
