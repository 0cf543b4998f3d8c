package shim;

import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.server.authorizer.AclCreateResult;
import org.apache.kafka.server.authorizer.AclDeleteResult;

/** Reads ACLs from a node's metadata, and changes them through the superuser's relay. */
record AuthorizerView(Node node) implements Call.Responder {
    @Override
    public Object respond(Call call) throws Exception {
        return switch (call.method()) {
            case "acls" -> node.image().acls().acls().values().stream().map(acl -> acl.toBinding())
                .filter(((AclBindingFilter) call.arguments()[0])::matches).toList();
            case "createAcls", "deleteAcls" -> changeAll(call);
            default -> throw call.unavailable();
        };
    }

    private static Object changeAll(Call call) throws Exception {
        String address = PrincipalRelay.superuserAddress().orElseThrow(call::unavailable);
        List<CompletableFuture<?>> results = new ArrayList<>();
        try (Admin admin = Admin.create(Map.<String, Object>of("bootstrap.servers", address))) {
            for (Object each : (List<?>) call.arguments()[1]) {
                results.add(CompletableFuture.completedFuture(change(admin, each)));
            }
        }
        return results;
    }

    private static Object change(Admin admin, Object change) throws Exception {
        if (change instanceof AclBinding binding) {
            admin.createAcls(List.of(binding)).all().get();
            return AclCreateResult.SUCCESS;
        }
        var deleted = admin.deleteAcls(List.of((AclBindingFilter) change)).all().get();
        return new AclDeleteResult(
            deleted.stream().map(acl -> new AclDeleteResult.AclBindingDeleteResult(acl)).toList());
    }
}
