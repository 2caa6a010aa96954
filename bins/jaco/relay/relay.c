// Listens on a container engine's loopback, and relays all connections over its standard streams.
//
// `jaco` runs on macOS too, and must bring this program to any Linux engine without pulling an
// image. So it is freestanding C, small enough to be embedded for every architecture.
// `src/docker/relay.rs` is the other end. Run `make` after a change.

typedef unsigned char u8;
typedef unsigned short u16;

#if defined(__x86_64__)
enum { READ = 0, WRITE = 1, CLOSE = 3, SOCKET = 41, ACCEPT = 43, SENDTO = 44, BIND = 49,
       LISTEN = 50, GETSOCKNAME = 51, SETSOCKOPT = 54, EXIT = 60, PPOLL = 271 };

static long call(long number, long a, long b, long c, long d, long e) {
    register long r10 __asm__("r10") = d;
    register long r8 __asm__("r8") = e;
    __asm__ volatile("syscall" : "+a"(number) : "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8)
                     : "rcx", "r11", "memory");
    return number;
}
#elif defined(__aarch64__)
enum { READ = 63, WRITE = 64, CLOSE = 57, SOCKET = 198, ACCEPT = 202, SENDTO = 206, BIND = 200,
       LISTEN = 201, GETSOCKNAME = 204, SETSOCKOPT = 208, EXIT = 93, PPOLL = 73 };

static long call(long number, long a, long b, long c, long d, long e) {
    register long x8 __asm__("x8") = number;
    register long x0 __asm__("x0") = a;
    register long x1 __asm__("x1") = b;
    register long x2 __asm__("x2") = c;
    register long x3 __asm__("x3") = d;
    register long x4 __asm__("x4") = e;
    __asm__ volatile("svc 0" : "+r"(x0) : "r"(x8), "r"(x1), "r"(x2), "r"(x3), "r"(x4) : "memory");
    return x0;
}
#endif

enum { STDIN = 0, STDOUT = 1, AF_INET = 2, SOCK_STREAM = 1, SOL_SOCKET = 1, SO_REUSEADDR = 2,
       POLLIN = 1, MSG_DONTWAIT = 0x40, MSG_NOSIGNAL = 0x4000 };
enum { HEAD_BYTES = 4, MAX_DESCRIPTORS = 64, IGNORED = -1 };
// Ends the relay if `jaco` has vanished without closing its streams.
enum { IDLE_SECONDS = 3600 };
enum kind { PORT, OPENED, DATA, ENDED };

// A connection's number is its descriptor. The length is little-endian.
static struct { u8 kind; u8 connection; u16 length; u8 data[0xffff]; } frame;
// Indexed by descriptor.
static struct { int descriptor; short wanted; short ready; } polled[MAX_DESCRIPTORS];

static long require(long result) {
    if (result < 0) call(EXIT, 1, 0, 0, 0, 0);
    return result;
}

// Reads or writes all bytes, and exits when `jaco` has closed the stream.
static void transfer(long operation, int stream, void *bytes, long length) {
    for (long done = 0; done < length;) {
        long count = call(operation, stream, (long)bytes + done, length - done, 0, 0);
        if (count <= 0) call(EXIT, 0, 0, 0, 0, 0);
        done += count;
    }
}

static void read_frame(void) {
    transfer(READ, STDIN, &frame, HEAD_BYTES);
    transfer(READ, STDIN, frame.data, frame.length);
}

static void write_frame(enum kind kind, int connection, long length) {
    frame.kind = kind;
    frame.connection = connection;
    frame.length = length;
    transfer(WRITE, STDOUT, &frame, HEAD_BYTES + length);
}

// Listens on the port in the first frame, or else on any, and reports the port.
static int open_listener(void) {
    read_frame();
    struct { u16 family; u8 port[2]; u8 host[4]; u8 padding[8]; } address =
        {AF_INET, {frame.data[0], frame.data[1]}, {127, 0, 0, 1}, {0}};
    int size = sizeof address;
    int on = 1;

    int listener = require(call(SOCKET, AF_INET, SOCK_STREAM, 0, 0, 0));
    require(call(SETSOCKOPT, listener, SOL_SOCKET, SO_REUSEADDR, (long)&on, sizeof on));
    if (call(BIND, listener, (long)&address, size, 0, 0) < 0) {
        address.port[0] = address.port[1] = 0;
        require(call(BIND, listener, (long)&address, size, 0, 0));
    }
    require(call(LISTEN, listener, MAX_DESCRIPTORS, 0, 0, 0));

    require(call(GETSOCKNAME, listener, (long)&address, (long)&size, 0, 0));
    frame.data[0] = address.port[0];
    frame.data[1] = address.port[1];
    write_frame(PORT, 0, sizeof address.port);
    return listener;
}

static void accept_connection(int listener) {
    long connection = call(ACCEPT, listener, 0, 0, 0, 0);
    if (connection >= MAX_DESCRIPTORS) {
        call(CLOSE, connection, 0, 0, 0, 0);
    } else if (connection >= 0) {
        polled[connection].descriptor = connection;
        write_frame(OPENED, connection, 0);
    }
}

// The descriptor stays open until `jaco` agrees, so that no late frame reaches its next user.
static void report_end(int connection) {
    polled[connection].descriptor = IGNORED;
    polled[connection].ready = 0;
    write_frame(ENDED, connection, 0);
}

static void forward_request(int connection) {
    long length = call(READ, connection, (long)frame.data, sizeof frame.data, 0, 0);
    if (length > 0) write_frame(DATA, connection, length);
    else report_end(connection);
}

static void forward_response(void) {
    read_frame();
    int connection = frame.connection % MAX_DESCRIPTORS;
    if (frame.kind == ENDED) {
        report_end(connection);
        call(CLOSE, connection, 0, 0, 0, 0);
        return;
    }

    // Responses have no body, so only a client that never reads can fill its socket.
    long flags = MSG_DONTWAIT | MSG_NOSIGNAL;
    long sent = call(SENDTO, connection, (long)frame.data, frame.length, flags, 0);
    if (sent != frame.length) report_end(connection);
}

void _start(void) {
    int listener = open_listener();
    for (int at = 0; at < MAX_DESCRIPTORS; at++) {
        polled[at].descriptor = at == STDIN || at == listener ? at : IGNORED;
        polled[at].wanted = POLLIN;
    }

    for (;;) {
        struct { long seconds; long nanoseconds; } timeout = {IDLE_SECONDS, 0};
        if (call(PPOLL, (long)polled, MAX_DESCRIPTORS, (long)&timeout, 0, 0) <= 0) {
            call(EXIT, 1, 0, 0, 0, 0);
        }

        for (int at = 0; at < MAX_DESCRIPTORS; at++) {
            if (!polled[at].ready) continue;
            if (at == STDIN) forward_response();
            else if (at == listener) accept_connection(listener);
            else forward_request(at);
        }
    }
}
