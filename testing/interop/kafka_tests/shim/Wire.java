package shim;

import java.io.DataInputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.ByteBuffer;
import org.apache.kafka.common.protocol.ApiKeys;
import org.apache.kafka.common.protocol.ApiMessage;
import org.apache.kafka.common.requests.RequestHeader;
import org.apache.kafka.common.requests.RequestUtils;
import org.apache.kafka.common.requests.ResponseHeader;

/** Sends single requests over a socket. */
final class Wire {
    /** Returns the body of the response. */
    static ByteBuffer exchange(Socket node, ApiMessage request, short version) throws IOException {
        var header = new RequestHeader(ApiKeys.forId(request.apiKey()), version, "shim", 0);
        var frame = RequestUtils.serialize(header.data(), header.headerVersion(), request, version);
        node.getOutputStream().write(ByteBuffer.allocate(Integer.BYTES + frame.remaining())
            .putInt(frame.remaining()).put(frame).array());
        DataInputStream input = new DataInputStream(node.getInputStream());
        ByteBuffer response = ByteBuffer.allocate(input.readInt());
        input.readFully(response.array());
        ResponseHeader.parse(response, header.apiKey().responseHeaderVersion(version));
        return response;
    }
}
