package org.apache.curator.test;

import java.io.Closeable;
import java.io.File;
import java.io.IOException;
import java.net.InetAddress;
import java.net.InetSocketAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.zookeeper.KeeperException;
import org.apache.zookeeper.ZooDefs;
import org.apache.zookeeper.ZooKeeper;

/**
 * Stands in for Curator's class of this name, so that Curator's tests use the servers in
 * ZOOKEEPER_SERVERS. It is a TCP relay: stopping it cuts its connections, and a new one without a
 * data directory empties the tree.
 */
public final class TestingServer implements Closeable {
    private static final String SERVERS = System.getenv("ZOOKEEPER_SERVERS");
    private static final InetAddress LOOPBACK = InetAddress.getLoopbackAddress();

    private final Set<Closeable> sockets = ConcurrentHashMap.newKeySet();
    private final int port;

    public TestingServer() throws Exception {
        this(-1);
    }

    public TestingServer(boolean start) throws Exception {
        this(-1, null, start);
    }

    public TestingServer(int port) throws Exception {
        this(port, null, true);
    }

    public TestingServer(int port, boolean start) throws Exception {
        this(port, null, start);
    }

    public TestingServer(int port, File directory) throws Exception {
        this(port, directory, true);
    }

    public TestingServer(int port, File directory, boolean start) throws Exception {
        this.port = port > 0 ? port : InstanceSpec.getRandomPort();
        if (directory == null) {
            emptyTree();
        }
        if (start) {
            start();
        }
    }

    public int getPort() {
        return port;
    }

    public File getTempDirectory() {
        return new File("unused");
    }

    public String getConnectString() {
        return "127.0.0.1:" + port;
    }

    public synchronized void start() throws IOException {
        ServerSocket listener = new ServerSocket();
        listener.setReuseAddress(true);
        listener.bind(new InetSocketAddress(LOOPBACK, port));
        sockets.add(listener);
        background(() -> accept(listener), listener);
    }

    public synchronized void stop() throws IOException {
        for (Closeable socket : sockets) {
            socket.close();
        }
        sockets.clear();
    }

    public void restart() throws Exception {
        stop();
        // The kernel releases the port only when the thread in accept() has woken up.
        Thread.sleep(200);
        start();
    }

    @Override
    public void close() throws IOException {
        stop();
    }

    private void accept(ServerSocket listener) throws IOException {
        String[] servers = SERVERS.split(",");
        for (int count = port; ; count++) {
            Socket client = listener.accept();
            String target = servers[count % servers.length].split(":")[1];
            Socket server = new Socket(LOOPBACK, Integer.parseInt(target));
            synchronized (this) {
                sockets.addAll(Set.of(client, server));
                if (listener.isClosed()) {
                    client.close();
                }
            }
            client.setTcpNoDelay(true);
            server.setTcpNoDelay(true);
            background(() -> client.getInputStream().transferTo(server.getOutputStream()), server);
            background(() -> server.getInputStream().transferTo(client.getOutputStream()), client);
        }
    }

    private interface Transfer {
        void run() throws IOException;
    }

    private static void background(Transfer transfer, Closeable socket) {
        Thread thread = new Thread(() -> {
            try (socket) {
                transfer.run();
            } catch (IOException expected) {
                // One end has closed the connection, or the relay was stopped.
            }
        });
        thread.setDaemon(true);
        thread.start();
    }

    private static void emptyTree() throws Exception {
        ZooKeeper client = new ZooKeeper(SERVERS, 30_000, event -> { });
        client.addAuthInfo("digest", "super:test".getBytes(StandardCharsets.UTF_8));
        List<String> paths = new ArrayList<>();
        addDescendants(client, "", paths);
        // Pipelined, because a test leaves 65,000 nodes. The next call waits for all of them.
        for (String path : paths) {
            client.delete(path, -1, (code, deleted, context) -> { }, null);
        }
        client.setACL("/", ZooDefs.Ids.OPEN_ACL_UNSAFE, -1);
        client.close();
    }

    /** Adds children before their parents. */
    private static void addDescendants(ZooKeeper client, String path, List<String> paths)
            throws Exception {
        try {
            for (String name : client.getChildren(path.isEmpty() ? "/" : path, false)) {
                String child = path + "/" + name;
                if (!child.equals("/zookeeper")) {
                    addDescendants(client, child, paths);
                    paths.add(child);
                }
            }
        } catch (KeeperException.NoNodeException expected) {
            // The server has removed an ephemeral node or a container.
        }
    }
}
