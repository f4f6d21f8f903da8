"""A SOCKS5 proxy (RFC 1928) between a browser and the test's servers, which can be slow or cut off."""

import asyncio
import contextlib
import threading
import time

NAME, GRANTED, REFUSED = 3, b"\5\0\0\1" + bytes(6), b"\5\5\0\1" + bytes(6)


class Socks:
    """It connects only to `localhost` and 127.0.0.1. `delay` is the seconds that data takes in each direction."""

    def __init__(self):
        self.delay, self.is_online, self.writers = 0, True, set()
        self.loop = asyncio.new_event_loop()
        self.server = self.loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", 0))
        self.port = self.server.sockets[0].getsockname()[1]
        threading.Thread(target=self.loop.run_forever, daemon=True).start()

    def set_online(self, is_online):
        async def switch():
            self.is_online = is_online
            for writer in () if is_online else self.writers:
                writer.transport.abort()

        asyncio.run_coroutine_threadsafe(switch(), self.loop).result()

    def stop(self):
        self.set_online(False)
        self.loop.call_soon_threadsafe(self.server.close)

    async def serve(self, reader, writer):
        self.writers.add(writer)
        with contextlib.closing(writer), contextlib.suppress(OSError, asyncio.IncompleteReadError):
            await reader.readexactly((await reader.readexactly(2))[1])
            writer.write(b"\5\0")
            is_name = (await reader.readexactly(4))[3] == NAME
            host = await reader.readexactly((await reader.readexactly(1))[0] if is_name else 4)
            port = int.from_bytes(await reader.readexactly(2))
            if self.is_online and host in (b"localhost", b"127.0.0.1", b"\x7f\0\0\1"):
                answers, requests = await asyncio.open_connection("127.0.0.1", port)
                writer.write(GRANTED)
                await asyncio.gather(self.copy(reader, requests), self.copy(answers, writer))
            else:
                writer.write(REFUSED)
        self.writers.discard(writer)

    async def copy(self, reader, writer):
        chunks = asyncio.Queue(1024)

        async def send():
            with contextlib.closing(writer):
                while chunk := await chunks.get():
                    await asyncio.sleep(chunk[0] - time.monotonic())
                    if not writer.is_closing():
                        writer.write(chunk[1])

        sending = asyncio.create_task(send())
        with contextlib.suppress(OSError):
            while data := await reader.read(1 << 16):
                await chunks.put((time.monotonic() + self.delay, data))
        await chunks.put(None)
        await sending
