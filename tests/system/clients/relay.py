"""A TCP relay on loopback that behaves like a network link. Loopback alone has huge segments and no
limit, so a server's socket is hardly ever full there."""

import asyncio
import contextlib
import socket
import threading
import time

BYTES_PER_SECOND = 100_000_000 / 8
# In each direction.
DELAY = 0.020
SEGMENT_BYTES = 1460
BUFFER_BYTES = 64 * 1024
# Chunks in flight on a connection: more than the link holds during its delay.
WINDOW = 256
# Timers are coarser than a chunk's time on the link, so the sender may be this far ahead, in seconds.
BURST = 0.002


def ethernet_socket():
    made = socket.socket()
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_MAXSEG, SEGMENT_BYTES)
    made.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    made.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, BUFFER_BYTES)
    made.setblocking(False)
    return made


class Direction:
    """One direction of the link. All connections share its bandwidth."""

    def __init__(self, delay):
        self.delay = delay
        self.bytes = 0
        self.free_at = 0

    async def receive(self, source, in_flight):
        with contextlib.suppress(ConnectionError):
            while chunk := await asyncio.get_running_loop().sock_recv(source, BUFFER_BYTES):
                self.bytes += len(chunk)
                self.free_at = max(self.free_at, time.monotonic()) + len(chunk) / BYTES_PER_SECOND
                await in_flight.put((self.free_at + self.delay, chunk))
                await asyncio.sleep(self.free_at - BURST - time.monotonic())
        await in_flight.put(None)

    async def carry(self, source, target):
        in_flight = asyncio.Queue(WINDOW)
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self.receive(source, in_flight))
            while sent := await in_flight.get():
                await asyncio.sleep(sent[0] - time.monotonic())
                await asyncio.get_running_loop().sock_sendall(target, sent[1])
        target.shutdown(socket.SHUT_WR)


class Relay:
    """Runs until the process ends."""

    def __init__(self, delay=DELAY):
        self.requests, self.responses = Direction(delay), Direction(delay)
        self.listeners = {}
        self.loop = asyncio.new_event_loop()
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def to(self, address):
        """A new address that leads to this one."""
        listener = self.listeners[address] = ethernet_socket()
        listener.bind(("127.0.0.1", 0))
        listener.listen()
        host, port = address.rsplit(":", 1)
        asyncio.run_coroutine_threadsafe(self.accept(listener, (host, int(port))), self.loop)
        return f"127.0.0.1:{listener.getsockname()[1]}"

    def refuse(self, address):
        """Resets the connections that lead to this address, and refuses new ones."""
        self.listeners[address].shutdown(socket.SHUT_RDWR)

    async def accept(self, listener, address):
        async with asyncio.TaskGroup() as tasks:
            while True:
                client, _ = await self.loop.sock_accept(listener)
                tasks.create_task(self.connect(client, address))

    async def connect(self, client, address):
        with client, ethernet_socket() as server:
            try:
                await self.loop.sock_connect(server, address)
                async with asyncio.TaskGroup() as tasks:
                    tasks.create_task(self.requests.carry(client, server))
                    tasks.create_task(self.responses.carry(server, client))
            except* OSError:
                # One side is gone; closing tells the other.
                pass
