"""The gRPC methods of etcd. They come from its program, so they share nothing with kvstore."""

import re
import zlib
from functools import cache
from typing import Any

from System import tools

# Each file depends only on earlier ones, and on files with options that affect no encoding.
FILES = ("kv.proto", "auth.proto", "rpc.proto", "v3lock.proto", "v3election.proto")
# Go's protobuf compiler embeds the descriptor of each file with this gzip header.
HEADER = bytes.fromhex("1f8b08000000000002ff")


@cache
def methods() -> dict[str, tuple[str, Any, Any]]:
    """Return the path, the request class and the response class by a name such as "Put"."""
    from google.protobuf import descriptor_pb2, descriptor_pool, message_factory

    program, files = (tools.etcd_programs() / "etcd").read_bytes(), {}
    for match in re.finditer(re.escape(HEADER), program):
        data = zlib.decompressobj(wbits=31).decompress(program[match.start() :][: 1 << 20])
        file = descriptor_pb2.FileDescriptorProto.FromString(data)
        files[file.name] = file
    pool, found = descriptor_pool.DescriptorPool(), {}
    for index, name in enumerate(FILES):
        files[name].dependency[:] = FILES[:index]
        pool.Add(files[name])
        for service in pool.FindFileByName(name).services_by_name.values():
            for method in service.methods:
                found[method.name] = (
                    f"/{service.full_name}/{method.name}",
                    message_factory.GetMessageClass(method.input_type),
                    message_factory.GetMessageClass(method.output_type),
                )
    return found
