"""The files of records. Each part has its own request, so a transfer survives a lost node."""

from collections.abc import AsyncIterator, Iterator
from hashlib import sha256
from io import BytesIO
from typing import BinaryIO
from uuid import uuid4

from .._error import GrapevineError
from .collections import KeyValues
from .transport import MINIMAL, Json, Transport, path

_PART_BYTES = 256 * 1024


class Files:
    def __init__(self, transport: Transport) -> None:
        self._transport = transport
        self._kv = KeyValues(transport)

    async def attach(
        self,
        record: str,
        field: str,
        content: bytes | BinaryIO,
        *,
        type: str = "application/octet-stream",
        name: str | None = None,
    ) -> Json:
        """Stores a file, adds it to `field` of an existing map, and returns its description."""
        url = path("maps", record)
        fields = await self._transport.json("GET", url)
        if not isinstance(fields.get(field, {}), dict):
            raise ValueError(f"the field {field} is no object; choose another one for files")
        source = BytesIO(content) if isinstance(content, bytes | bytearray) else content
        id = str(uuid4())
        info: Json = {"file": f"{record}/~files/{id}", "size": 0, "type": type}
        if name is not None:
            info["name"] = name
        digest = sha256()
        try:
            for part in _split(source):
                await self._kv.put(_part_key(info, info["size"]), part)
                info["size"] += len(part)
                digest.update(part)
            info["sha256"] = digest.hexdigest()
            # The record may have been deleted during the upload.
            headers = {"If-Match": "*", **MINIMAL}
            await self._transport.send("PATCH", url, json={field: {id: info}}, headers=headers)
        except GrapevineError as error:
            if error.kind == "quota-exceeded" and not error.may_have_happened:
                # These parts would leave no space for smaller writes.
                for offset in range(0, info["size"], _PART_BYTES):
                    await self._kv.delete(_part_key(info, offset))
            raise
        return info

    async def get(self, info: Json) -> bytes:
        """Returns the content of the file that a record describes with `info`.

        Fails with the kind `incomplete-file` if a part is missing, or else with `corrupt-file` if
        the size or the hash is wrong.
        """
        return b"".join([part async for part in self.parts(info)])

    async def parts(self, info: Json) -> AsyncIterator[bytes]:
        """Like `get`, in pieces of 256 KiB. It checks the hash after the last one."""
        message = f"the file {info['file']} does not match the size and the hash in its record"
        digest = sha256()
        for offset in range(0, info["size"], _PART_BYTES):
            key = _part_key(info, offset)
            part = await self._kv.get(key)
            if part is None:
                detail = f"the file is incomplete: {key} has not arrived yet, or was deleted"
                raise GrapevineError(detail, "incomplete-file")
            if len(part) != min(_PART_BYTES, info["size"] - offset):
                raise GrapevineError(message, "corrupt-file")
            digest.update(part)
            yield part
        if digest.hexdigest() != info["sha256"]:
            raise GrapevineError(message, "corrupt-file")


def _part_key(info: Json, offset: int) -> str:
    return f"{info['file']}/{offset // _PART_BYTES:06}"


def _split(source: BinaryIO) -> Iterator[bytes]:
    part = b""
    # A pipe or a socket can return fewer bytes before its end.
    while chunk := source.read(_PART_BYTES - len(part)):
        part += chunk
        if len(part) == _PART_BYTES:
            yield part
            part = b""
    if part:
        yield part
