package shim;

import java.util.Arrays;
import java.util.Collections;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.jar.JarFile;
import java.util.regex.Pattern;
import java.util.stream.Stream;
import javassist.ClassPool;
import javassist.CtClass;
import javassist.CtMethod;
import javassist.Modifier;
import javassist.bytecode.AnnotationsAttribute;

/** Finds the test methods that may start a cluster, from their bytecode. */
public final class Catalog {
    private static final Pattern HARNESS = Pattern.compile(
        "\\.(QuorumTestHarness|KafkaClusterTestKit|EmbeddedKafkaCluster|EmbeddedConnect\\w*)$");
    private static final Pattern CLUSTER_TEST = Pattern.compile("\\.Cluster(Tests?|Template)$");
    private static final Pattern JUNIT_TEST =
        Pattern.compile("^org\\.junit\\..*Test(Template|Factory)?$");

    /** Prints CLASS#METHOD for each such method in the given jar. */
    public static void main(String[] arguments) throws Exception {
        try (JarFile jar = new JarFile(arguments[0])) {
            for (var entry : Collections.list(jar.entries())) {
                if (entry.getName().matches("(org|kafka|unit|integration)/.*Test.*\\.class")) {
                    String name = entry.getName().replaceFirst(".class$", "").replace('/', '.');
                    findMethods(ClassPool.getDefault().get(name))
                        .forEach(method -> System.out.println(name + "#" + method));
                }
            }
        }
    }

    static boolean isInTestJar(String className) {
        var location = ClassLoader.getSystemResource(className.replace('.', '/') + ".class");
        return location != null && location.getPath().matches(".*-test(-fixtures)?\\.jar!.*");
    }

    private static Set<String> findMethods(CtClass type) {
        Set<String> names = new TreeSet<>();
        if (Modifier.isAbstract(type.getModifiers())) {
            return names;
        }
        List<CtClass> lineage = Stream.iterate(
            type, each -> each != null && !each.getName().startsWith("java."),
            each -> ClassPool.getDefault().getOrNull(each.getClassFile2().getSuperclass())
        ).toList();
        boolean hasHarness = lineage.stream()
            .flatMap(each -> each.getRefClasses().stream()).anyMatch(HARNESS.asPredicate());
        for (CtMethod method : type.getMethods()) {
            if (isAnnotated(method, CLUSTER_TEST)
                || hasHarness && isAnnotated(method, JUNIT_TEST)) {
                names.add(method.getName());
            }
        }
        return names;
    }

    private static boolean isAnnotated(CtMethod method, Pattern name) {
        return method.getMethodInfo2().getAttribute(AnnotationsAttribute.visibleTag)
            instanceof AnnotationsAttribute annotations
            && Arrays.stream(annotations.getAnnotations())
                .anyMatch(annotation -> name.matcher(annotation.getTypeName()).find());
    }
}
