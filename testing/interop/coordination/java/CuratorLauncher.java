import java.lang.invoke.MethodHandles;
import java.util.concurrent.CountDownLatch;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.dynamic.ClassFileLocator;
import net.bytebuddy.matcher.ElementMatchers;
import net.bytebuddy.pool.TypePool;
import org.apache.curator.framework.recipes.leader.LeaderLatchListener;
import org.junit.platform.console.ConsoleLauncher;

/**
 * Runs JUnit's console, after adding a wait that one of Curator's tests lacks.
 *
 * <p>testResettingOfLeadershipAfterConcurrentLeadershipChange resets a latch on a pool thread, and
 * assumes that the reset begins before that latch is elected. If the thread is late, the reset
 * gives up the new leadership, and the test fails against ZooKeeper too.
 */
public final class CuratorLauncher {
    private CuratorLauncher() {
    }

    public static void main(String[] arguments) throws IllegalAccessException {
        // A class literal would load the class before it is changed.
        String name = LeaderLatchListener.class.getPackageName() + ".LeaderLatch";
        byte[] latch = new ByteBuddy()
                .redefine(
                        TypePool.Default.ofSystemLoader().describe(name).resolve(),
                        ClassFileLocator.ForClassLoader.ofSystemLoader())
                .defineField("hasResetBegun", boolean.class)
                .visit(Advice.to(CuratorLauncher.class).on(ElementMatchers.named("setLeadership")))
                .make()
                .getBytes();
        MethodHandles.privateLookupIn(LeaderLatchListener.class, MethodHandles.lookup())
                .defineClass(latch);
        ConsoleLauncher.main(arguments);
    }

    /** Is inlined into setLeadership, which holds the latch's monitor and notifies its waiters. */
    @Advice.OnMethodEnter
    static void awaitReset(
            @Advice.This Object latch,
            @Advice.Argument(0) boolean isLeader,
            @Advice.FieldValue("debugResetWaitBeforeNodeDeleteLatch") CountDownLatch testHook,
            @Advice.FieldValue(value = "hasResetBegun", readOnly = false) boolean hasResetBegun)
            throws InterruptedException {
        // No other test sets this hook.
        if (testHook != null) {
            hasResetBegun |= !isLeader;
            while (!hasResetBegun) {
                latch.wait();
            }
        }
    }
}
