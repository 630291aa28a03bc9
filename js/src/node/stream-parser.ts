import type { Socket } from 'node:net';

/**
 * Runs a parser on the data of a socket. The parser yields the number of bytes that it needs next.
 * An error that it throws closes the socket.
 */
export function parseStream(socket: Socket, reader: Generator<number, unknown, Buffer>): void {
  let wanted = reader.next().value as number;
  let parts: Buffer[] = [];
  let length = 0;
  socket.on('data', (part: Buffer) => {
    parts.push(part);
    length += part.length;
    if (length < wanted) return; // waits for all bytes, so that they are concatenated only once
    const bytes = parts.length === 1 ? part : Buffer.concat(parts);
    let at = 0;
    try {
      while (bytes.length - at >= wanted) {
        const piece = bytes.subarray(at, at + wanted);
        at += wanted;
        wanted = reader.next(piece).value as number;
      }
    } catch (error) {
      return closeGracefully(socket, error as Error);
    }
    parts = [bytes.subarray(at)];
    length = bytes.length - at;
  });
}

/**
 * Closes a connection after the peer has received the last message. With unread data, an immediate
 * close would reset the connection, and the message could be lost.
 */
export function closeGracefully(socket: Socket, reason?: Error): void {
  const end = () => socket.destroy(reason);
  socket.removeAllListeners('data').resume();
  socket.once('end', end).end();
  setTimeout(end, 500);
}
