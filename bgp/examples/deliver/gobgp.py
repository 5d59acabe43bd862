"""Gives gobgpd its routes, over gRPC: it reads none from a file, and `gobgp mrt inject` leaves some of them out.

gobgp.py COUNT NEXT-HOP: prints "ready", then runs each command on standard input, "announce" or "withdraw", and prints "done". Written
for GoBGP 3 (api/gobgp.proto), whose messages are put together by hand: they are few.
"""

import ipaddress
import sys

import grpc

FIRST = ipaddress.IPv4Address("10.0.0.1")
TOGETHER = 500


def number(value):
    """A varint."""
    octets = b""
    while value > 127:
        octets += bytes([value & 127 | 128])
        value >>= 7
    return octets + bytes([value])


def integer(field, value):
    return number(field << 3) + number(value)


def message(field, octets):
    return number(field << 3 | 2) + number(len(octets)) + octets


def some(name, octets):
    """google.protobuf.Any."""
    return message(1, b"type.googleapis.com/apipb." + name) + message(2, octets)


count, next_hop = int(sys.argv[1]), sys.argv[2].encode()
attributes = [(b"OriginAttribute", integer(1, 0)), (b"NextHopAttribute", message(1, next_hop))]
rest = b"".join(message(2, some(*attribute)) for attribute in attributes) + message(9, integer(1, 1) + integer(2, 1))


def path(index):
    prefix = integer(1, 32) + message(2, str(FIRST + index).encode())
    return message(1, some(b"IPAddressPrefix", prefix)) + rest


channel = grpc.insecure_channel("127.0.0.1:50051")
grpc.channel_ready_future(channel).result(60)


def call(kind, name):
    return getattr(channel, kind)("/apipb.GobgpApi/" + name, lambda octets: octets, lambda octets: octets)


paths = [message(3, path(index)) for index in range(count)]
bundles = [integer(1, 0) + b"".join(paths[first : first + TOGETHER]) for first in range(0, count, TOGETHER)]
print("ready", flush=True)
for line in sys.stdin:
    if line.strip() == "announce":
        call("stream_unary", "AddPathStream")(iter(bundles))
    else:
        # Without a path: all of the table.
        call("unary_unary", "DeletePath")(integer(1, 0) + message(3, integer(1, 1) + integer(2, 1)))
    print("done", flush=True)
