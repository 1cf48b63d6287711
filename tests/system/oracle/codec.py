"""Kafka's wire format, driven by the message definitions in its client jar, and record batches."""

import gzip
import io
import json
import re
import struct
import subprocess
import zipfile

NUMBERS = {"bool": "?", "int8": "b", "int16": "h", "uint16": "H", "int32": "i", "int64": "q", "float64": "d"}
EMPTY = {"string": "", "bytes": b"", "records": b"", "uuid": bytes(16)}
CODECS = ["none", "gzip", "snappy", "lz4", "zstd"]
GZIP, APPEND_TIME, TRANSACTIONAL, CONTROL = 1, 8, 16, 32
BATCH_HEADER = struct.Struct(">qiibIhiqqqhii")


def within(versions, version):
    """Whether a range such as `3+`, `0-2` or `none` has the version."""
    found = re.fullmatch(r"(\d+)(\+)?(?:-(\d+))?", versions or "")
    return bool(found) and int(found[1]) <= version <= (version if found[2] else int(found[3] or found[1]))


def uvarint(number):
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + uvarint(number >> 7)


def read_uvarint(source):
    byte = source.read(1)[0]
    return byte if byte < 128 else byte & 127 | read_uvarint(source) << 7


def read_number(source, form):
    return struct.unpack(">" + form, source.read(struct.calcsize(">" + form)))[0]


class Protocol:
    def __init__(self, jar):
        with zipfile.ZipFile(jar) as archive:
            texts = [archive.read(name).decode() for name in archive.namelist()
                     if re.fullmatch(r"common/message/\w+\.json", name)]
        self.messages = {it["name"]: it for it in (json.loads(re.sub(r"(?m)^\s*//.*", "", t)) for t in texts)}
        self.apis = {it["apiKey"]: name.removesuffix("Request") for name, it in self.messages.items()
                     if it["type"] == "request"}
        # The enum declares the error codes in order, from -1.
        enum = subprocess.check_output(["javap", "-cp", jar, "org.apache.kafka.common.protocol.Errors"])
        self.errors = dict(enumerate(re.findall(r"Errors ([A-Z_0-9]+);", enum.decode()), -1))

    def request(self, api, version, fields):
        message = Message(self, api + "Request", version)
        header = struct.pack(">hhih", message.definition["apiKey"], version, 1, 6) + b"oracle"
        return header + b"\0" * message.flexible + message.write_struct(message.definition["fields"], fields)

    def response(self, api, version, data):
        message, source = Message(self, api + "Response", version), io.BytesIO(data[4:])
        if api != "ApiVersions":
            message.read_struct([], source)
        answer = message.read_struct(message.definition["fields"], source)
        return answer | ({"TrailingBytes": rest} if (rest := source.read()) else {})


class Message:
    """One version of a message. Values are dicts; fields that the version lacks are not sent."""

    def __init__(self, protocol, name, version):
        self.definition, self.version, self.errors = protocol.messages[name], version, protocol.errors
        self.flexible = within(self.definition["flexibleVersions"], version)
        self.common = {it["name"]: it["fields"] for it in self.definition.get("commonStructs", [])}

    def members(self, field):
        return field.get("fields") or self.common[field["type"].removeprefix("[]")]

    def split(self, fields):
        """The version's fields: those in sequence, and the tagged ones by tag."""
        fields = [it for it in fields if within(it["versions"], self.version)]
        tagged = {int(it["tag"]): it for it in fields if within(it.get("taggedVersions"), self.version)}
        return [it for it in fields if it not in tagged.values()], tagged

    def default(self, field):
        kind, text = field["type"], str(field.get("default", ""))
        if text == "null":
            return None
        if kind in NUMBERS:
            return text.lower() == "true" if kind == "bool" else int(text or "0", 0)
        if kind in EMPTY or kind.startswith("[]"):
            return text or EMPTY.get(kind, [])
        return {it["name"]: self.default(it) for it in self.split(self.members(field))[0]}

    def write_struct(self, fields, values):
        if unknown := set(values) - {it["name"] for it in fields}:
            raise ValueError(f"{self.definition['name']} has no field {unknown}")
        plain, tagged = self.split(fields)
        data = b"".join(self.write(it, it["type"], values.get(it["name"], self.default(it))) for it in plain)
        tags = [(tag, self.write(it, it["type"], values[it["name"]]))
                for tag, it in sorted(tagged.items()) if it["name"] in values]
        tail = uvarint(len(tags)) + b"".join(uvarint(tag) + uvarint(len(it)) + it for tag, it in tags)
        return data + tail * self.flexible

    def write(self, field, kind, value):
        if kind in NUMBERS:
            return struct.pack(">" + NUMBERS[kind], value)
        if kind == "uuid":
            return value
        if kind not in EMPTY and not kind.startswith("[]"):
            marker = b"\1" * within(field.get("nullableVersions"), self.version) * (kind == field["type"])
            return b"\xff" if value is None else marker + self.write_struct(self.members(field), value)
        value = value.encode() if isinstance(value, str) else value
        size = -1 if value is None else len(value)
        head = uvarint(size + 1) if self.flexible else struct.pack(">h" if kind == "string" else ">i", size)
        if kind in EMPTY:
            return head + (value or b"")
        return head + b"".join(self.write(field, kind[2:], it) for it in value or [])

    def read_struct(self, fields, source):
        plain, tagged = self.split(fields)
        values = {it["name"]: self.read(it, it["type"], source) for it in plain}
        values |= {it["name"]: self.default(it) for it in tagged.values()}
        for _ in range(read_uvarint(source) if self.flexible else 0):
            tag, data = read_uvarint(source), source.read(read_uvarint(source))
            it = tagged.get(tag, {"name": f"Tag{tag}"})
            values[it["name"]] = self.read(it, it["type"], io.BytesIO(data)) if tag in tagged else data
        return values

    def read(self, field, kind, source):
        if kind in NUMBERS:
            number = read_number(source, NUMBERS[kind])
            return self.errors.get(number, number) if field["name"].endswith("ErrorCode") else number
        if kind == "uuid":
            return source.read(16)
        if kind not in EMPTY and not kind.startswith("[]"):
            nullable = kind == field["type"] and within(field.get("nullableVersions"), self.version)
            null = nullable and read_number(source, "b") < 0
            return None if null else self.read_struct(self.members(field), source)
        form = "h" if kind == "string" else "i"
        size = read_uvarint(source) - 1 if self.flexible else read_number(source, form)
        if size < 0:
            return None
        if kind not in EMPTY:
            return [self.read(field, kind[2:], source) for _ in range(size)]
        return {"string": bytes.decode, "records": read_batches}.get(kind, bytes)(source.read(size))


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return crc ^ 0xFFFFFFFF


def varint(number):
    return uvarint(number << 1 ^ number >> 63)


def write_batch(time, count=2, key=b"k", value=b"v", attributes=0, producer=-1, epoch=-1, sequence=-1,
                deltas=None, claimed=None, payload=None, magic=2, crc=None, cut=0, copies=1):
    """A batch of records 1 ms apart. The arguments from `deltas` on make it malformed."""
    key, value = (varint(-1) if it is None else varint(len(it)) + it for it in (key, value))
    records = [b"\0" + varint(n) + varint(delta) + key + value + b"\0"
               for n, delta in enumerate(deltas or range(count))]
    data = b"".join(varint(len(it)) + it for it in records)
    data = payload or (gzip.compress(data, mtime=0) if attributes & 7 == GZIP else data)
    body = struct.pack(">hiqqqhii", attributes, (claimed or count) - 1, time, time + count - 1,
                       producer, epoch, sequence, claimed or count) + data
    batch = struct.pack(">qiibI", 0, len(body) + 9, -1, magic, crc or crc32c(body)) + body
    return batch[:len(batch) - cut] * copies


def read_batches(data):
    """The whole batches of a fetch. Only gzip is decompressed."""
    batches = []
    while len(data) >= BATCH_HEADER.size:
        offset, size, leader_epoch, magic, crc, attributes, last, _, time, producer, epoch, sequence, count \
            = BATCH_HEADER.unpack_from(data)
        if len(data) < size + 12:
            break
        batch, data, codec = data[:size + 12], data[size + 12:], CODECS[attributes & 7]
        content = {"none": bytes, "gzip": gzip.decompress}.get(codec, lambda _: None)(batch[61:])
        batches.append({"BaseOffset": offset, "LeaderEpoch": leader_epoch, "Magic": magic, "Codec": codec,
                        "CrcValid": crc == crc32c(batch[21:]), "Flags": attributes & ~7, "Count": count,
                        "LastOffsetDelta": last, "Timestamp": time, "ProducerId": producer,
                        "ProducerEpoch": epoch, "BaseSequence": sequence, "Content": content})
    return batches
