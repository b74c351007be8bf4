#!/usr/bin/env python3
"""Restore the files in a dfs backup without dfs.

  python3 dfs-extract.py BACKUP_FOLDER DESTINATION < drive.key
  python3 dfs-extract.py --list BACKUP_FOLDER < drive.key

The normal way to restore is `dfs join --from`. This script is for when you cannot
run dfs. It needs Python 3.8, libsodium, and a full or read-only key. It follows
docs/internals/formats.md, and only reads the backup.

It authenticates all data, and passes over the sets that a device which was removed
before you got your key could have added. It verifies no signatures, so it trusts
anyone who has had a key and can alter the existing objects of the backup.

Keep this script with your key, not in the backup. Anyone who can change the script
can steal the key.

Exit codes: 0 all restored, 1 cannot restore, 2 wrong usage, 5 restored except for
the listed files. Sockets, devices and attributes that cannot be set are reported,
but do not change the exit code.
"""

from __future__ import annotations

import argparse
import ctypes
import ctypes.util
import errno
import getpass
import hashlib
import os
import re
import signal
import sqlite3
import stat
import struct
import sys
import tempfile
import time
from collections import namedtuple
from contextlib import contextmanager, suppress
from functools import lru_cache
from pathlib import Path
from typing import Callable, Container, Iterator

ALPHABET = "ybndrfg8ejkmcpqxot1uwisza345h769"
PIECE, TAG, ROOT = 4096, 16, 1
ACL, DEFAULT_ACL = b"system.posix_acl_access", b"system.posix_acl_default"
OPEN_DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW
NEWER = "has a newer format, and needs a newer version of this script"
TABLES = {  # number: name, columns, indexed columns
    0: ("incarnation", "idx, id, device", "idx"),
    1: ("inode", "ino, mode, nlink, uid, gid, rdev, size, parent, version, "
        "atime, atime_ns, mtime, mtime_ns, ctime, ctime_ns, flags, bytes", "ino"),
    2: ("dentry", "parent, key, name, ino, op", "parent, ino"),
    3: ("extent", "ino, off, len, chunk, coff", "ino, off"),
    4: ("chunk", "num, h48, len, refs, seg, off, id, h", "num"),
    5: ("xattr", "ino, key, name, value", "ino"),
    6: ("symlink", "ino, target", "ino"),
    27: ("repack", "n, op, ino, chunk", "chunk"),
    28: ("repack_source", "n, off, len, chunk, coff", "n, off"),
}
Head = namedtuple("Head", "format current complete snapshot pieces parts packs")
Inode = namedtuple("Inode", "ino mode nlink uid gid size atime atime_ns mtime mtime_ns")
INODE_COLUMNS = ", ".join(Inode._fields)


class Fatal(Exception):
    """The restore cannot continue."""


class Unreadable(Exception):
    """Data in the backup is missing or cannot be decoded."""


def say(message: str) -> None:
    """Print a message, escaping control characters and bytes that are not text."""
    escaped = (c if c.isprintable() else ascii(c)[1:-1].replace("\\udc", "\\x") for c in message)
    print("".join(escaped), file=sys.stderr)


def reason(error: Exception) -> str:
    return getattr(error, "strerror", None) or str(error)


def require(condition: object, problem: str = "is damaged") -> None:
    if not condition:
        raise Unreadable(problem)


@contextmanager
def reading(name: str) -> Iterator[None]:
    """Add the name of an object to the errors that occur while it is read."""
    try:
        yield
    except FileNotFoundError:
        raise Unreadable(f"{name} is missing") from None
    except OSError as error:
        raise Unreadable(f"{name} cannot be read ({reason(error)})") from None
    except Unreadable as error:
        raise Unreadable(f"{name} {error}") from None


class Reader:
    """Decodes the basic types of the specification."""

    def __init__(self, data: bytes) -> None:
        self.data, self.at = data, 0

    def take(self, size: int) -> bytes:
        self.at += size
        if self.at > len(self.data):
            raise Unreadable("is damaged")
        return self.data[self.at - size:self.at]

    def u32(self) -> int:
        return int.from_bytes(self.take(4), "little")

    def uint(self) -> int:
        value = shift = 0
        while self.at < len(self.data) and shift < 56:
            byte = self.data[self.at]
            self.at += 1
            value |= (byte & 127) << shift
            if byte < 128:
                return value
            shift += 7
        raise Unreadable("is damaged")

    def blob(self) -> bytes:
        return self.take(self.uint())

    def items(self, item: Callable[[], object]) -> list:
        return [item() for _ in range(self.uint())]

    def objects(self) -> list[tuple[str, int]]:
        objects = self.items(lambda: (os.fsdecode(self.blob()), self.uint()))
        require(all(re.fullmatch("(metadata|parts|lists|packs)(/[0-9a-f]+)+", name) for name, _ in objects))
        return objects

    def column(self) -> int | bytes | None:
        kind = self.uint()
        if kind == 1:
            value = self.uint()
            return (value >> 1) ^ -(value & 1)
        require(kind <= 3, NEWER)
        return self.blob() if kind else None


class Record(Reader):
    """The contents of a record of a backup."""

    def __init__(self, plain: bytes) -> None:
        super().__init__(plain[1:])
        self.format = plain[0]


@lru_cache(maxsize=None)
def sodium() -> ctypes.CDLL:
    for name in ("libsodium.so.26", "libsodium.so.23", None):
        with suppress(OSError, AttributeError):
            library = ctypes.CDLL(name or ctypes.util.find_library("sodium") or "libsodium.so")
            if library.sodium_init() >= 0 and library.crypto_aead_xchacha20poly1305_ietf_decrypt:
                return library
    raise Fatal("libsodium 1.0.12 or later was not found. Install the package libsodium23 or libsodium.")


def blake2b(key: bytes, data: bytes) -> bytes:
    return hashlib.blake2b(data, digest_size=32, key=key).digest()


@lru_cache(maxsize=256)
def kdf(secret: bytes, context: bytes) -> bytes:
    """Compute libsodium's crypto_kdf with the id 0."""
    return hashlib.blake2b(digest_size=32, key=secret, person=context).digest()


def unseal(key: bytes, nonce: bytes, sealed: bytes, ad: bytes) -> bytes:
    require(len(nonce) == 24 and len(sealed) >= TAG)
    plain = ctypes.create_string_buffer(max(len(sealed) - TAG, PIECE))
    require(sodium().crypto_aead_xchacha20poly1305_ietf_decrypt(
        plain, None, None, sealed, ctypes.c_uint64(len(sealed)), ad, ctypes.c_uint64(len(ad)), nonce, key) == 0)
    return plain.raw[:len(sealed) - TAG]


def key_pair(seed: bytes) -> tuple[bytes, bytes]:
    public, secret = ctypes.create_string_buffer(32), ctypes.create_string_buffer(64)
    sodium().crypto_sign_seed_keypair(public, secret, seed)
    return public.raw, secret.raw


def open_box(signing_secret: bytes, box: bytes) -> bytes:
    public, secret, plain = (ctypes.create_string_buffer(size) for size in (32, 32, len(box)))
    sodium().crypto_sign_ed25519_sk_to_curve25519(secret, signing_secret)
    sodium().crypto_scalarmult_base(public, secret)
    require(sodium().crypto_box_seal_open(plain, box, ctypes.c_uint64(len(box)), public, secret) == 0)
    return plain.raw[:32]


BLAKE3_IV = [0x6A09E667, 0xBB67AE85, 0x3C6EF372, 0xA54FF53A, 0x510E527F, 0x9B05688C, 0x1F83D9AB, 0x5BE0CD19]
BLAKE3_LANES = [(i, 4 + (i + s) % 4, 8 + (i + 2 * s) % 4, 12 + (i + 3 * s) % 4) for s in (0, 1) for i in range(4)]


def blake3_compress(state: list[int], block: bytes, counter: int, flags: int) -> list[int]:
    v = state + BLAKE3_IV[:4] + [counter, 0, len(block), flags]
    words = list(struct.unpack("<16I", block.ljust(64, b"\0")))
    for _ in range(7):
        for (a, b, c, d), x, y in zip(BLAKE3_LANES, words[::2], words[1::2]):
            for word, first, second in ((x, 16, 12), (y, 8, 7)):
                v[a] = (v[a] + v[b] + word) & 0xFFFFFFFF
                v[d] = ((v[d] ^ v[a]) * 0x100000001 >> first) & 0xFFFFFFFF  # rotates to the right
                v[c] = (v[c] + v[d]) & 0xFFFFFFFF
                v[b] = ((v[b] ^ v[c]) * 0x100000001 >> second) & 0xFFFFFFFF
        words = [words[i] for i in (2, 6, 3, 10, 7, 0, 4, 13, 1, 11, 12, 5, 9, 14, 15, 8)]
    return [v[i] ^ v[i + 8] for i in range(8)]


def blake3(data: bytes, counter: int = 0, root_flag: int = 8) -> bytes:
    """Compute the id of a sealed chunk. This is slow, and only used for packs with a damaged list."""
    state = BLAKE3_IV
    if len(data) > 1024:
        left = 1 << ((len(data) - 1).bit_length() - 1)
        children = blake3(data[:left], counter, 0) + blake3(data[left:], counter + left // 1024, 0)
        return struct.pack("<8I", *blake3_compress(state, children, 0, 4 | root_flag))
    for at in range(0, len(data), 64):
        flags = (1 if at == 0 else 0) | (2 | root_flag if at + 64 >= len(data) else 0)
        state = blake3_compress(state, data[at:at + 64], counter, flags)
    return struct.pack("<8I", *state)


def decode_key(text: str) -> bytes | None:
    """Find a key string in the text, which may be a whole key sheet, and return its fields."""
    for version, digits in re.findall(f"(?=dfs([1-9])([{ALPHABET}]{{64,160}}))", re.sub(r"[\s-]", "", text.lower())):
        bits = "".join(f"{ALPHABET.index(digit):05b}" for digit in digits)
        data = bytes(int(bits[at:at + 8], 2) for at in range(0, len(bits) - 7, 8))
        for size, total in ((35, 40), (59, 65), (67, 75), (91, 100)):
            if data[size:total] == blake2b(b"dfs key string 1", data[:size])[:total - size]:
                if data[0] not in (0x10, 0x11, 0x12) or data[1:3] not in (b"\0\0", b"\1\0"):
                    raise Fatal(f"The key {NEWER}.")
                return data[:size]
        if version != "1":
            raise Fatal(f"The key does not begin with dfs1-. It has a typo, or it {NEWER}.")
    return None


def read_key() -> bytes:
    if sys.stdin.isatty():
        with suppress(EOFError):
            text = ""
            while not decode_key(text) and (line := getpass.getpass("Next line, if any: " if text else "Key: ")):
                text += line
    else:
        data = sys.stdin.buffer.read(65536)
        text = data.decode("utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig", "replace")
    if not text.strip():
        raise Fatal("No key was given. Pass the output of `dfs key` on standard input.")
    key = decode_key(text)
    if not key:
        raise Fatal("The key has a typo or is incomplete. It begins with dfs1- and never contains 0, 2, l or v.")
    return key


class Keys:
    """The secrets of all epochs that a key string can reach."""

    def __init__(self, key: bytes) -> None:
        if key[0] == 0x12:
            raise Fatal("This is a storage key, which cannot read files. Use the full key or a read-only key.")
        seeds = [blake2b(key[-16:], b"dfs member key 1\0")] if key[1] else []
        if key[0] == 0x10:
            seeds.append(kdf(key[3:35], b"dfsauthr"))
            self.drive, self.first = key_pair(seeds[-1])[0], kdf(key[3:35], b"dfs-read")
        else:
            self.drive, self.first = key[3:35], key[35:67]
        self.pairs = dict(key_pair(seed) for seed in seeds + [kdf(self.first, b"dfs-memb")])
        self.prefix = blake2b(kdf(self.first, b"dfs-stor"), b"dfs backup prefix")[:8].hex()
        self.secrets: dict[bytes, bytes] = {}  # read secrets, by epoch
        self.carried: dict[bytes, set] = {}  # sealed secrets, by the epoch that opens them
        self.learn(self.first)
        # The epoch of the key's ticket, and later ones. Devices that were removed before then know none of them.
        self.current = {key[-24:-16]} if key[1] else set()

    def learn(self, secret: bytes) -> bytes:
        epoch = kdf(kdf(secret, b"dfs-stor"), b"dfsepoch")[:8]
        self.secrets[epoch] = secret
        return epoch

    def add_record(self, data: bytes) -> None:
        """Open this key's boxes in a membership record, and keep its carried secrets."""
        r = Reader(data)
        version = r.take(1)[0]
        require(version in (1, 2), NEWER)
        _parents, _author, _clock, epoch = r.take(32 * r.uint()), r.take(32), r.uint(), r.take(8)
        grants = r.items(lambda: (r.take(32), r.take(2), r.blob(), r.take(32 * r.uint()), version == 1 and r.blob()))
        r.items(lambda: (r.take(32), r.blob()))  # removed members
        self.carried.setdefault(epoch, set()).update(r.items(lambda: (r.take(8), r.blob(), r.blob())))
        r.items(lambda: (r.take(16), r.uint(), r.take(32)))  # ends of logs
        for member, *_, inline_box in grants:
            box = inline_box if version == 1 else r.blob()
            if member in self.pairs:
                with suppress(Unreadable):
                    self.learn(open_box(self.pairs[member], box))

    def open_carried(self) -> None:
        earlier: dict[bytes, set] = {}
        while ready := self.carried.keys() & self.secrets.keys():
            epoch = ready.pop()
            for other, _, sealed in self.carried.pop(epoch):
                with suppress(Unreadable):
                    secret = unseal(self.get(epoch, b"dfscarry"), sealed[:24], sealed[24:], other)[:32]
                    earlier.setdefault(epoch, set()).add(self.learn(secret))
        while later := {epoch for epoch in earlier.keys() - self.current if earlier[epoch] & self.current}:
            self.current |= later

    def is_current(self, epoch: bytes) -> bool:
        return not self.current or epoch in self.current

    def get(self, epoch: bytes, context: bytes) -> bytes:
        return kdf(self.secrets.get(epoch, self.first), context)

    def open(self, context: bytes, data: bytes, ad: bytes) -> bytes:
        """Open data that begins with its nonce."""
        return unseal(self.get(data[:8], context), data[:24], data[24:], ad)


class Backup:
    """The objects of one drive in a backup folder."""

    def __init__(self, folder: Path, keys: Keys) -> None:
        self.keys = keys
        self.intact: set[str] = set()  # the shared parts that have been read
        self.folder = folder if folder.resolve().name == keys.prefix else folder / keys.prefix
        if not self.folder.is_dir():
            if any(re.fullmatch("[0-9a-f]{16}", name) for name in os.listdir(folder)):
                raise Fatal(f"{folder} has no backup for this key, which belongs to another drive.")
            raise Fatal(f"{folder} has no backup for this key. Use the folder that contains {keys.prefix}.")
        for name in self.names("members/*", "[0-9a-f]+"):
            try:
                with reading(name):
                    records = self.record(name, self.read(name))
                    for record in records.items(records.blob):
                        keys.add_record(record)
            except Unreadable as error:
                say(f"Warning: {error}.")
        keys.open_carried()

    def names(self, glob: str, pattern: str) -> list[str]:
        os.listdir(self.folder)  # reports a lack of permission, which glob would hide
        paths = (path for path in self.folder.glob(glob) if re.fullmatch(pattern, path.name))
        return sorted(str(path.relative_to(self.folder)) for path in paths)

    def read(self, name: str, offset: int = 0, size: int = 256 << 20) -> bytes:
        with open(f"{self.folder}/{name}", "rb") as file:
            file.seek(offset)
            return file.read(size)

    def record(self, name: str, data: bytes) -> Record:
        plain = self.keys.open(b"dfs-snap", data, b"dfs backup 1\0" + name.encode())
        require(plain[:1] in (b"\1", b"\2", b"\3"), NEWER)
        return Record(plain)

    def shared(self, name: str) -> Reader:
        """Read a shared part or a list, or a copy that a later run has written."""
        try:
            return self.exactly(name)
        except Unreadable:
            for copy in self.names(f"{name[:9]}*{name[-56:-8]}*", "[0-9a-f]{64}"):
                with suppress(Unreadable):
                    return self.exactly(copy)
            raise

    def exactly(self, name: str) -> Reader:
        with reading(name):
            data = self.read(name)
            r = self.record(name, data)
            digest = hashlib.blake2b(r.data, digest_size=24, key=self.keys.get(data[:8], b"dfs-part"))
            require(digest.hexdigest() == name[-56:-8])
            return r

    def resolve(self, item: tuple[str, int]) -> list[tuple[str, int]]:
        """Return the objects that an item of a head stands for."""
        return self.shared(item[0]).objects() if item[0].startswith("lists/") else [item]

    def packs(self, head: Head) -> Iterator[str]:
        for item in head.packs:
            try:
                yield from (pack for pack, _ in self.resolve(item))
            except Unreadable as error:  # Its packs are found when all packs are searched.
                say(f"Warning: {error}.")

    def sets(self) -> list[str]:
        """Return the ids of the sets, oldest first, including any newer ones that have parts but no head."""
        heads = [name[-30:] for name in self.names("sets/*", r"\d{22}[0-9a-f]{8}")]
        begun = {name[-35:-5] for name in self.names("metadata/*", r"\d{22}[0-9a-f]{8}\d{5}")}
        if not heads and not begun:
            raise Fatal(f"{self.folder} contains no sets.")
        return heads + sorted(set_id for set_id in begun if not heads or set_id[:8] > heads[-1][:8])

    def check_epoch(self, set_id: str, epoch: bytes) -> None:
        """Tell a set whose secret is unknown from a damaged one."""
        if epoch in self.keys.secrets:
            return
        require(epoch not in self.keys.carried, "cannot be opened with this key: the key was removed, "
                "or was issued after the last backup, or its record in members/ is lost. Try another key")
        with suppress(OSError):  # Two nonces only begin alike if they contain the id of an epoch.
            require(not any(epoch) or epoch not in self.read(f"metadata/{set_id}00000", 0, 12),
                    "needs an object in members/ that is missing or damaged")

    def head(self, set_id: str) -> Head:
        name = f"sets/{set_id}"
        with reading(name):
            require((self.folder / name).exists(), "is missing: it was lost, or the backup was interrupted")
            data = self.read(name)
            self.check_epoch(set_id, data[:8])
            r = self.record(name, data)
            complete, snapshot = any(r.take(32)), Reader(r.blob())
            parts, packs = r.objects(), r.objects()
            require(snapshot.take(1) == b"\1", NEWER)
            _drive, _signer, snapshot_id, _ = snapshot.take(32), snapshot.blob(), snapshot.take(16), snapshot.uint()
            return Head(r.format, self.keys.is_current(data[:8]), complete, snapshot_id, snapshot.uint(), parts, packs)

    def verify(self, head: Head) -> None:
        """Authenticate the metadata of a set, without reading a shared part twice."""
        for _ in self.pieces(head, skipped=self.intact):
            pass

    def pieces(self, head: Head, skipped: Container[str] = ()) -> Iterator[bytes]:
        """Yield the rows of a set in the form of a snapshot's pieces: a table, a flag, and rows."""
        if head.format < 3:
            yield from self.unshared_pieces(head)
            return
        parts = [name for item in head.parts for name, _ in self.resolve(item)]
        require(len(parts) == head.pieces, "its metadata has the wrong number of parts")
        for name in (name for name in parts if name not in skipped):
            if name.startswith("parts/"):
                r = self.shared(name)
                self.intact.add(name)
            else:
                with reading(name):
                    r = self.record(name, self.read(name))
            while r.at < len(r.data):
                yield r.take(1) + b"\0" + r.blob()

    def unshared_pieces(self, head: Head) -> Iterator[bytes]:
        number = 0
        for name, size in head.parts:
            with reading(name):
                r = Reader(self.read(name))
                while r.at < size:
                    ad = self.keys.drive + head.snapshot + struct.pack("<Q", number)
                    yield self.keys.open(b"dfs-snap", r.take(r.u32()), ad)
                    number += 1
        require(number == head.pieces, "its metadata has the wrong number of pieces")


class Tree:
    """The metadata of a set, in a temporary database. Names and values stay encrypted there."""

    def __init__(self, backup: Backup, head: Head) -> None:
        self.keys, self.head = backup.keys, head
        # SQLite unlinks an unnamed database as soon as it has opened it, so even a killed process leaves nothing.
        self.db = sqlite3.connect("", isolation_level=None)
        self.db.executescript("PRAGMA temp_store = FILE; PRAGMA journal_mode = OFF; PRAGMA cache_size = -16384; BEGIN")
        for name, columns, _ in TABLES.values():
            self.db.execute(f"CREATE TABLE {name} ({columns})")
        rest = b""
        for piece in backup.pieces(head):
            if piece[0] in TABLES:
                rest = self.insert(piece[0], rest + piece[2:])
                require(not rest or piece[1], f"its metadata is damaged, or {NEWER}")
        for name, _, indexed in TABLES.values():
            self.db.execute(f"CREATE INDEX {name}_index ON {name} ({indexed})")
        self.root = Inode(*self.one(f"SELECT {INODE_COLUMNS} FROM inode WHERE ino = ?", ROOT))

    def insert(self, table: int, data: bytes) -> bytes:
        """Insert the complete rows, and return the start of a row that continues in the next piece."""
        name, columns, _ = TABLES[table]
        r, rows, end, width = Reader(data), [], 0, columns.count(",") + 1
        with suppress(Unreadable):
            while end < len(data):
                rows.append([r.column() for _ in range(width)])
                end = r.at
        self.db.executemany(f"INSERT INTO {name} VALUES ({','.join('?' * width)})", rows)
        return data[end:]

    def query(self, sql: str, *values: object) -> sqlite3.Cursor:
        return self.db.execute(sql, values)

    def one(self, sql: str, *values: object) -> tuple:
        row = self.query(sql, *values).fetchone()
        require(row, "its metadata is incomplete")
        return row

    def name(self, key: bytes, sealed: bytes) -> bytes:
        epoch = sealed[-8:] if sealed[-8:] in self.keys.secrets else b""
        with reading("its name"):
            return unseal(self.keys.get(epoch, b"dfs-name"), key + bytes(8), sealed[:-8] if epoch else sealed, b"")

    def value(self, purpose: int, ino: int, sealed: bytes) -> bytes:
        incarnation = self.one("SELECT id FROM incarnation WHERE idx = ?", ino >> 32)[0] if ino >> 32 else bytes(16)
        ad = bytes([purpose]) + self.keys.drive + incarnation + struct.pack("<Q", ino & 0xFFFFFFFF)
        with reading("its metadata"):
            return self.keys.open(b"dfsvalue", sealed, ad)

    def attributes(self, ino: int) -> dict[bytes, bytes]:
        rows = self.query("SELECT name, value FROM xattr WHERE ino = ?", ino)
        return {self.value(2, ino, name): self.value(3, ino, value) for name, value in rows}


class Chunks:
    """Finds and decrypts file contents."""

    def __init__(self, backup: Backup, tree: Tree) -> None:
        self.backup, self.tree, self.searched = backup, tree, False
        self.unlisted: dict[str, str] = {}  # packs whose list cannot be read, and why
        tree.query("CREATE TABLE place (id, size, pack, off)")  # The id is null if the pack's list is damaged.
        tree.query("CREATE INDEX place_index ON place (id, size)")
        self.packs = list(backup.packs(tree.head))
        for pack in self.packs:
            self.read_list(pack)
        problems = list(self.unlisted.values())
        for problem in problems:
            say(f"Warning: {problem}.")
        causes = problems[:3] + ["see the warnings above"] * (len(problems) > 3)
        self.not_found = "; ".join(causes) or "its contents are not in the backup"

    def read_list(self, pack: str) -> None:
        try:
            with reading(pack):
                end = (self.backup.folder / pack).stat().st_size - 4
                length = Reader(self.backup.read(pack, max(end, 0), 4)).u32()
                require(length <= end)
                listing, offset = self.backup.record(pack, self.backup.read(pack, end - length, length)), 4
                for chunk_id, size in struct.iter_unpack("<32sI", listing.data):
                    self.tree.query("INSERT INTO place VALUES (?, ?, ?, ?)", chunk_id, size, pack, offset)
                    offset += size + 4
        except Unreadable as error:
            self.unlisted[pack] = str(error)

    def search_all_packs(self) -> None:
        """Add the packs of other sets, and follow the lengths in packs whose list is damaged."""
        self.searched, query = True, self.tree.query
        for pack in sorted(set(self.backup.names("packs/*/*", "[0-9a-f]{24}")) - set(self.packs)):
            self.read_list(pack)
        for pack in self.unlisted:
            with suppress(OSError, Unreadable):
                offset = 4
                while TAG < (size := Reader(self.backup.read(pack, offset - 4, 4)).u32()) <= 256 * (PIECE + TAG):
                    query("INSERT INTO place VALUES (NULL, ?, ?, ?)", size, pack, offset)
                    offset += size + 4
        # Trying every chunk of the right length takes quadratic time, so compute the ids where a length is common.
        query("CREATE TABLE common AS SELECT rowid AS place, size, pack, off FROM place WHERE id IS NULL AND size IN "
              "(SELECT size FROM place WHERE id IS NULL GROUP BY size HAVING count(*) > 8 + size / 16)")
        for place, size, pack, offset in query("SELECT * FROM common"):
            with suppress(OSError):
                query("UPDATE place SET id = ? WHERE rowid = ?", blake3(self.backup.read(pack, offset, size)), place)

    def decrypt(self, pack: str, offset: int, h: bytes, length: int, start: int, end: int) -> bytes:
        """Open only the pieces of a chunk that hold the bytes from start to end."""
        keys, numbers = self.backup.keys, range(start // PIECE, (end - 1) // PIECE + 1)
        key, plain = keys.get(h[-8:], b"dfs-cont"), []
        r = Reader(self.backup.read(pack, offset + numbers[0] * (PIECE + TAG), len(numbers) * (PIECE + TAG)))
        for number in numbers:
            left = length - number * PIECE
            ad = keys.drive + struct.pack("<IBBBB", 0, 1, 0, left <= PIECE, 0)
            plain.append(unseal(key, h[:20] + struct.pack("<I", number), r.take(min(left, PIECE) + TAG), ad))
        return b"".join(plain)[start % PIECE:][:end - start]

    def read(self, chunk: int, start: int, end: int, assembling: tuple[int, ...] = ()) -> bytes:
        """Return a range of a chunk from any intact copy, or from the sources of a repack."""
        length, chunk_id, h = self.tree.one("SELECT len, id, h FROM chunk WHERE num = ?", chunk)
        require(0 <= start < end <= length and chunk not in assembling, "its metadata is invalid")
        size, problem = length + TAG * -(-length // PIECE), ""
        for wanted in (chunk_id, None):
            for pack, offset in self.tree.query("SELECT pack, off FROM place WHERE id IS ? AND size = ?", wanted, size):
                try:
                    with reading(pack):
                        return self.decrypt(pack, offset, h, length, start, end)
                except Unreadable as error:
                    if wanted and not problem:
                        problem = str(error)
        if not self.searched:
            self.search_all_packs()
            return self.read(chunk, start, end, assembling)
        for (repack,) in self.tree.query("SELECT n FROM repack WHERE chunk = ?", chunk):
            try:
                return self.assemble(repack, start, end, assembling + (chunk,))
            except Unreadable as error:
                problem = problem or str(error)
        raise Unreadable(problem or self.not_found)

    def assemble(self, repack: int, start: int, end: int, assembling: tuple[int, ...]) -> bytes:
        parts, sql = [], "SELECT off, len, chunk, coff FROM repack_source WHERE n = ? ORDER BY off"
        for off, length, chunk, coff in self.tree.query(sql, repack):
            stop = min(end, off + length)
            if off <= start < stop:
                parts.append(self.read(chunk, coff + start - off, coff + stop - off, assembling))
                start = stop
        require(start == end, self.not_found)
        return b"".join(parts)


class Restore:
    """Writes a tree. Files are completed in a staging folder, and directories stay private until the end."""

    def __init__(self, tree: Tree, chunks: Chunks, destination: Path, snapshots: bool) -> None:
        self.tree, self.chunks, self.snapshots = tree, chunks, snapshots
        self.restored = self.failed = self.system_folder = 0
        self.path: list[bytes] = []  # the names that lead to the current entry
        self.warnings: dict[str, list] = {}  # the first path and the count, by message
        self.root_limit = destination.stat().st_mode if destination.exists() else 0o7777
        destination.mkdir(parents=True, exist_ok=True)
        self.directory = os.open(destination, OPEN_DIRECTORY)  # the only open one, so that depth is unlimited
        self.attempt("make the destination private", lambda: os.chmod(self.directory, 0o700))
        self.inherits_acl = False
        with suppress(OSError, AttributeError):
            self.inherits_acl = bool(os.getxattr(self.directory, DEFAULT_ACL))
        tree.query("CREATE TABLE made (ino PRIMARY KEY, dentry)")
        tree.query("INSERT INTO made VALUES (?, 0)", ROOT)
        self.staging = tempfile.mkdtemp(prefix=".dfs-extract-incomplete-", dir=destination)

    def run(self) -> None:
        try:
            self.walk(last=False)
            self.walk(last=True)
        finally:
            with suppress(OSError):
                for entry in os.scandir(self.staging):
                    os.unlink(entry)
                os.rmdir(self.staging)
        self.set_metadata(self.directory, self.tree.root, self.root_limit)
        for message, (path, count) in self.warnings.items():
            say(f"Warning: {message}: {path}" + (f" and {count - 1} more" if count > 1 else ""))

    def where(self) -> str:
        return os.fsdecode(b"/" + b"/".join(self.path))

    def warn(self, message: str) -> None:
        self.warnings.setdefault(message, [self.where(), 0])[1] += 1

    def attempt(self, what: str, action: Callable[[], object]) -> bool:
        try:
            action()
            return True
        except (OSError, OverflowError, ValueError, AttributeError) as error:  # Only Linux has os.setxattr.
            self.warn(f"could not {what} ({reason(error)})")
            return False

    @contextmanager
    def reporting(self, inode: Inode) -> Iterator[None]:
        """Report an error that affects only the current entry, and continue."""
        try:
            yield
        except (Unreadable, OSError, OverflowError, ValueError) as error:
            if getattr(error, "errno", 0) in (errno.ENOSPC, errno.EDQUOT, errno.EROFS):
                raise Fatal(f"Cannot write {self.where()}: {reason(error)}. The restore is incomplete.") from None
            self.failed += 1
            contents = " and its contents" if stat.S_ISDIR(inode.mode or 0) else ""
            say(f"Not restored: {self.where()}{contents}: {reason(error)}")

    def walk(self, last: bool) -> None:
        """Create everything except symlinks or, in the last pass, create those and finish the directories."""
        symlink = f"(mode & {0o170000}) IS {stat.S_IFLNK}"
        made = "EXISTS (SELECT 1 FROM made WHERE made.ino = d.ino AND made.dentry = d.rowid)"
        condition = f"({symlink} OR {made})" if last else f"NOT {symlink}"
        sql = (f"SELECT d.rowid, key, name, {INODE_COLUMNS} FROM dentry d LEFT JOIN inode USING (ino) "
               f"WHERE d.parent = ? AND {condition}")
        stack = [(self.tree.root, self.tree.query(sql, ROOT))]
        while stack:
            parent, entries = stack[-1]
            del self.path[len(stack) - 1:]
            if row := entries.fetchone():
                inode = Inode(*row[3:])
                self.path.append(b"(unknown name)")
                with self.reporting(inode):
                    name = self.path[-1] = self.tree.name(row[1], row[2])
                    if self.is_wanted(parent, name, inode) and self.visit(row[0], name, inode, last):
                        os.close(self.enter(name))
                        stack.append((inode, self.tree.query(sql, inode.ino)))
            else:
                stack.pop()
                if stack:
                    self.leave(parent, last)

    def enter(self, name: bytes) -> int:
        previous, self.directory = self.directory, os.open(name, OPEN_DIRECTORY, dir_fd=self.directory)
        return previous

    def leave(self, inode: Inode, last: bool) -> None:
        left = self.enter(b"..")
        if last:
            with self.reporting(inode):  # As in a mount, other users cannot enter the snapshots.
                self.set_metadata(left, inode, 0o700 if inode.ino == self.system_folder else 0o7777)
        os.close(left)

    def is_wanted(self, parent: Inode, name: bytes, inode: Inode) -> bool:
        if parent.ino == ROOT and name == b".dfs" and b"dfs.frozen" in self.tree.attributes(inode.ino):
            self.system_folder = inode.ino
            return self.snapshots
        return parent.ino != self.system_folder or name == b"snapshots"

    def visit(self, dentry: int, name: bytes, inode: Inode, last: bool) -> bool:
        """Restore one entry, and return whether it is a directory."""
        require(name not in (b"", b".", b"..") and b"/" not in name and b"\0" not in name, "its name is not allowed")
        require(inode.mode is not None, "its metadata is incomplete")
        kind = stat.S_IFMT(inode.mode)
        if kind in (stat.S_IFREG, stat.S_IFLNK, stat.S_IFIFO):
            self.publish(name, inode)
            self.restored += 1
        elif kind != stat.S_IFDIR:
            say(f"Skipped the {'socket' if kind == stat.S_IFSOCK else 'device'} {self.where()}")
        elif not last:
            seen = self.tree.query("SELECT 1 FROM made WHERE ino = ?", inode.ino).fetchone()
            require(not seen, "the directory is part of a cycle, or has two names")
            os.mkdir(name, 0o700, dir_fd=self.directory)
            self.tree.query("INSERT INTO made VALUES (?, ?)", inode.ino, dentry)
        return kind == stat.S_IFDIR

    def publish(self, name: bytes, inode: Inode) -> None:
        """Give a complete file its name. A file with hard links also stays in the staging folder."""
        with suppress(FileNotFoundError):
            os.lstat(name, dir_fd=self.directory)
            raise FileExistsError("the name already exists; the destination may ignore case")
        staged, linked = f"{self.staging}/{inode.ino:d}", inode.nlink > 1
        reused = linked and os.path.lexists(staged)
        try:
            if not reused:
                self.create(staged, inode)
            if not linked or not self.attempt("create a hard link, and wrote a copy", lambda: os.link(
                    staged, name, dst_dir_fd=self.directory, follow_symlinks=False)):
                os.rename(staged, name, dst_dir_fd=self.directory)
        except Exception:
            if not reused and os.path.lexists(staged):
                os.unlink(staged)
            raise

    def create(self, path: str, inode: Inode) -> None:
        if stat.S_ISLNK(inode.mode):
            (target,) = self.tree.one("SELECT target FROM symlink WHERE ino = ?", inode.ino)
            os.symlink(self.tree.value(1, inode.ino, target), path)
        elif stat.S_ISFIFO(inode.mode):
            os.mkfifo(path, 0o600)
        else:
            sql = "SELECT off, len, chunk, coff FROM extent WHERE ino = ? ORDER BY off"
            with open(path, "xb") as file:
                for off, length, chunk, coff in self.tree.query(sql, inode.ino):
                    file.seek(off)
                    file.write(self.chunks.read(chunk, coff, coff + length))
                if file.tell() != inode.size:
                    file.truncate(inode.size)
        self.set_metadata(path, inode, 0o1777)

    def set_metadata(self, target: str | int, inode: Inode, mode_limit: int) -> None:
        mode, follow = stat.S_IMODE(inode.mode & mode_limit), not stat.S_ISLNK(inode.mode)
        if os.geteuid() == 0:
            self.attempt("set the owner", lambda: os.chown(target, inode.uid, inode.gid, follow_symlinks=follow))
        if self.inherits_acl and inode.ino != ROOT:  # The destination's default ACL would grant additional access.
            for name in (ACL, DEFAULT_ACL):
                with suppress(OSError):
                    os.removexattr(target, name, follow_symlinks=follow)
        # The ACL comes last, because it can take away the permission to set other attributes.
        for name, value in sorted(self.tree.attributes(inode.ino).items(), key=lambda item: item[0] == ACL):
            if name.startswith(b"user.") or name in (ACL, DEFAULT_ACL):
                what = "set an ACL, so only the owner has access" if name == ACL else "set an extended attribute"
                done = self.attempt(what, lambda: os.setxattr(target, name, value, follow_symlinks=follow))
                if name == ACL and not done:
                    mode &= ~0o077
            elif not name.startswith(b"dfs."):
                self.warn("skipped an extended attribute outside the user namespace")
        if follow:
            self.attempt("set the mode", lambda: os.chmod(target, mode))
        times = (inode.atime * 10**9 + inode.atime_ns, inode.mtime * 10**9 + inode.mtime_ns)
        self.attempt("set the times", lambda: os.utime(target, ns=times, follow_symlinks=follow))


def set_time(set_id: str) -> str:
    return time.strftime("%Y-%m-%d %H:%M:%S UTC", time.gmtime(int(set_id[8:22]) // 1000))


def list_sets(backup: Backup) -> int:
    for set_id in backup.sets():
        try:
            head = backup.head(set_id)
            backup.verify(head)
            note = ("" if head.complete else "  incomplete") + ("" if head.current else "  older than the key")
        except Unreadable as error:
            note = f"  unreadable: {error}"
        print(f"{set_id}  {set_time(set_id)}{note}", flush=True)
    return 0


def suggest_set(backup: Backup, unreadable: str) -> str:
    for set_id in reversed(backup.sets()):
        with suppress(Unreadable):
            if set_id != unreadable:
                backup.verify(head := backup.head(set_id))
                kind = "set" if head.complete else "incomplete set"
                return f"To restore the {kind} of {set_time(set_id)} instead, add --set {set_id}"
    return "No other set can be read."


def load_set(backup: Backup, wanted: str | None) -> Tree:
    """Load the wanted set, or else the newest complete one."""
    sets = [set_id for set_id in reversed(backup.sets()) if wanted in (None, set_id)]
    if not sets:
        raise Fatal(f"There is no set {wanted}. Use --list to see the sets.")
    try:
        passed = []
        for set_id in sets:
            head = backup.head(set_id)
            if head.complete and (wanted or head.current):
                break
            passed.append((set_id, head.current))
        else:
            usable = [other for other, current in passed if wanted or current]
            if not usable:
                raise Fatal("All sets are older than this key, so a removed device could have forged them. "
                            "Choose one that you trust with --list and --set.")
            set_id = usable[0]
            say(f"Set {set_id} is incomplete. Use --list to see the others.")
        for newer, current in passed[:sets.index(set_id)]:
            problem = "is incomplete" if current else "a removed device could have added"
            say(f"Passing over a newer set that {problem}. To restore it, add --set {newer}")
        tree = Tree(backup, backup.head(set_id))
    except Unreadable as error:
        raise Fatal(f"Cannot restore the set: {error}. Nothing was written. {suggest_set(backup, set_id)}") from None
    say(f"Restoring set {set_id} of {set_time(set_id)}.")
    return tree


def extract(backup: Backup, args: argparse.Namespace) -> int:
    destination = args.destination.resolve()
    if backup.folder.resolve() in destination.parents or args.backup.resolve() in destination.parents:
        raise Fatal("The destination must be outside the backup folder.")
    if destination.exists() and os.listdir(destination):
        raise Fatal(f"{destination} is not empty. Use an empty or a new folder.")
    tree = load_set(backup, args.set)
    restore = Restore(tree, Chunks(backup, tree), destination, args.snapshots)
    restore.run()
    if restore.system_folder and not args.snapshots:
        say("Omitted the named snapshots in /.dfs. To restore them too, add --snapshots.")
    failures = f" The {restore.failed} listed above could not be restored." if restore.failed else ""
    say(f"Restored {restore.restored} file{'' if restore.restored == 1 else 's'} to {destination}.{failures}")
    return 5 if restore.failed else 0


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("backup", metavar="BACKUP_FOLDER", type=Path, help="the target of `dfs backup add`, or a copy")
    parser.add_argument("destination", metavar="DESTINATION", type=Path, nargs="?", help="an empty or a new folder")
    parser.add_argument("--list", action="store_true", help="list the sets, oldest first")
    parser.add_argument("--set", metavar="ID", help="restore this set instead of the newest complete one")
    parser.add_argument("--snapshots", action="store_true", help="also restore /.dfs/snapshots")
    args = parser.parse_intermixed_args()
    if args.list == (args.destination is not None):
        parser.error("give either a destination or --list")
    return args


def main() -> int:
    args = parse_arguments()
    os.umask(0o077)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)
    try:
        sodium()
        backup = Backup(args.backup, Keys(read_key()))
        return list_sets(backup) if args.list else extract(backup, args)
    except Fatal as error:
        say(f"Error: {error}")
    except OSError as error:
        say(f"Error: {error.filename}: {reason(error)}" if error.filename else f"Error: {reason(error)}")
    except sqlite3.Error as error:
        say(f"Error: The temporary database failed: {error}. Set TMPDIR to a folder with free space.")
    except KeyboardInterrupt:
        say("Interrupted. The restore is incomplete.")
    except Exception as error:  # for example, an authentic row with columns of the wrong type
        say(f"Error: The backup may contain invalid data ({type(error).__name__}: {error}).")
    return 1


if __name__ == "__main__":
    sys.exit(main())
