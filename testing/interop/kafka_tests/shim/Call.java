package shim;

import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import javassist.util.proxy.MethodFilter;
import javassist.util.proxy.Proxy;
import javassist.util.proxy.ProxyFactory;
import org.objenesis.ObjenesisHelper;
import scala.Option;
import scala.jdk.javaapi.CollectionConverters;

/** A call into Kafka's server. Result types are reflected, since they differ between versions. */
record Call(Class<?> owner, String method, Class<?> result, Object[] arguments) {
    interface Responder {
        Object respond(Call call) throws Exception;
    }

    private static final MethodFilter REPLACED = method ->
        method.getDeclaringClass() != Object.class
            && !method.getName().contains("$default$") && !method.getName().equals("toString");

    /** Creates an object without running its constructor, and sends its calls to `responder`. */
    static Object proxy(Class<?> type, Responder responder) {
        ProxyFactory factory = new ProxyFactory();
        if (type.isInterface()) {
            factory.setInterfaces(new Class<?>[] {type});
        } else {
            factory.setSuperclass(type);
        }
        factory.setFilter(REPLACED);
        Proxy proxy = (Proxy) ObjenesisHelper.newInstance(factory.createClass());
        proxy.setHandler((self, method, original, arguments) -> {
            Call call = new Call(type, method.getName(), method.getReturnType(), arguments);
            return call.convert(responder.respond(call));
        });
        return proxy;
    }

    /** Converts a value to the container that the method returns. Null is the empty option. */
    Object convert(Object value) {
        if (result == Option.class) {
            return Option.apply(value);
        }
        if (result == Optional.class) {
            return Optional.ofNullable(value);
        }
        if (result == CompletableFuture.class) {
            return CompletableFuture.completedFuture(value);
        }
        if (result == Properties.class && value instanceof Map<?, ?> map) {
            Properties properties = new Properties();
            properties.putAll(map);
            return properties;
        }
        if (value instanceof List<?> list && !result.isInstance(list)) {
            return CollectionConverters.asScala(list).toList();
        }
        return value;
    }

    Unavailable unavailable() {
        return new Unavailable("internals: " + owner.getSimpleName() + "." + method);
    }
}
