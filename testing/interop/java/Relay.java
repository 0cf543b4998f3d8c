import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.ByteBuffer;
import java.util.List;
import java.util.Queue;
import java.util.concurrent.ConcurrentLinkedQueue;

/**
 * One address in front of several brokers, as a balancer has it: each gets the next connection in
 * its turn. It notes which requests come over each connection.
 */
final class Relay implements AutoCloseable {
    /** A request as its header names it. */
    record Request(int api, int version) {}

    private interface Work {
        void run() throws IOException;
    }

    private final ServerSocket server;
    private final List<String> brokers;
    private final Queue<Queue<Request>> connections = new ConcurrentLinkedQueue<>();

    Relay(int port, List<String> brokers) throws IOException {
        server = new ServerSocket(port, 50, InetAddress.getByName("127.0.0.1"));
        this.brokers = brokers;
        inBackground(this::accept);
    }

    /** The requests of each connection, in their order. */
    List<List<Request>> connections() {
        return connections.stream().map(List::copyOf).toList();
    }

    @Override
    public void close() throws IOException {
        server.close();
    }

    private void accept() throws IOException {
        for (int count = 0;; count++) {
            Socket client = server.accept();
            String[] address = brokers.get(count % brokers.size()).split(":");
            Socket broker = new Socket(address[0], Integer.parseInt(address[1]));
            Queue<Request> requests = new ConcurrentLinkedQueue<>();
            connections.add(requests);
            inBackground(() -> {
                try (client; broker) {
                    forward(client, broker, requests);
                }
            });
            inBackground(() -> {
                try (client; broker) {
                    broker.getInputStream().transferTo(client.getOutputStream());
                }
            });
        }
    }

    private static void forward(Socket client, Socket broker, Queue<Request> requests)
            throws IOException {
        DataInputStream in = new DataInputStream(client.getInputStream());
        DataOutputStream out = new DataOutputStream(broker.getOutputStream());
        while (true) {
            byte[] frame = in.readNBytes(in.readInt());
            ByteBuffer header = ByteBuffer.wrap(frame);
            requests.add(new Request(header.getShort(), header.getShort()));
            out.write(
                ByteBuffer.allocate(4 + frame.length).putInt(frame.length).put(frame).array());
        }
    }

    /** Until one of the two ends closes. */
    private static void inBackground(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (IOException closed) {
                // Both ends are closed by now.
            }
        });
        thread.setDaemon(true);
        thread.start();
    }
}
