"""Carries IP packets between tun devices, with a delay and a limit on each host's inbound rate.

The arguments are the exceptions, the round trip in ms, the rate in Mbit/s (0 for any), and the
descriptor of each host's device. The first belongs to the host whose address ends in 1. The
exceptions are a JSON list of two hosts and their round trip, which is null for a broken link.
Kernels without netem have no other way to delay packets.
"""

import json
import os
import select
import sys
import time
from collections import deque
from contextlib import suppress

# A host's link drops the packets that would wait longer.
QUEUE_SECONDS = 0.05
# The offsets of the version and of each address's last byte in an IPv4 header.
VERSION, SOURCE, DESTINATION = 0, 15, 19


class Link:
    """The packets in flight to one host, in the order of their arrival."""

    def __init__(self, device: int, delay: float, bytes_per_second: float) -> None:
        self.device, self.delay, self.bytes_per_second = device, delay, bytes_per_second
        self.packets: deque[tuple[float, bytes]] = deque()
        self.idle_at = 0.0

    def accept(self, packet: bytes, now: float) -> None:
        if self.idle_at > now + QUEUE_SECONDS:
            return
        length = len(packet) / self.bytes_per_second if self.bytes_per_second else 0
        self.idle_at = max(self.idle_at, now) + length
        self.packets.append((self.idle_at + self.delay, packet))

    def deliver(self, now: float) -> float:
        """Return the seconds until the next packet is due."""
        while self.packets and self.packets[0][0] <= now:
            os.write(self.device, self.packets.popleft()[1])
        return self.packets[0][0] - now if self.packets else 1


def main() -> None:
    milliseconds, megabits, *devices = map(int, sys.argv[2:])
    links = [Link(device, milliseconds / 2000, megabits * 125_000) for device in devices]
    exceptions: dict[tuple[int, int], Link | None] = {}
    for one, other, round_trip in json.loads(sys.argv[1]):
        for source, target in ((one, other), (other, one)):
            exceptions[source, target] = (
                None if round_trip is None else Link(devices[target - 1], round_trip / 2000, 0)
            )
    queues = [*links, *filter(None, exceptions.values())]
    while True:
        wait = min(link.deliver(time.monotonic()) for link in queues)
        for device in select.select(devices, [], [], wait)[0]:
            packet = os.read(device, 1 << 16)
            if packet[VERSION] >> 4 == 4 and 1 <= packet[DESTINATION] <= len(links):
                source, target = packet[SOURCE], packet[DESTINATION]
                if link := exceptions.get((source, target), links[target - 1]):
                    link.accept(packet, time.monotonic())


if __name__ == "__main__":
    # A device disappears with its namespace, when the cluster ends.
    with suppress(OSError):
        main()
