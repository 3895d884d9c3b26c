import java.util.concurrent.CountDownLatch;

/** The thread of one client, with the count of its steps and the time between two of its runs. */
final class Worker {
    /** A client from its start to its close. */
    interface Job {
        void run() throws Exception;
    }

    final String name;
    private Thread thread;
    private volatile CountDownLatch stop;
    private long steps;
    private long lastStepNs = System.nanoTime();
    private long pauseNs;

    Worker(String name) {
        this.name = name;
    }

    static void stop(Worker... workers) throws Exception {
        for (Worker worker : workers) {
            worker.stop.countDown();
        }
        for (Worker worker : workers) {
            Shop.until(worker.name + " has closed", () -> !worker.thread.isAlive());
        }
    }

    synchronized void start(Job job) {
        stop = new CountDownLatch(1);
        steps = 0;
        thread = new Thread(() -> {
            try {
                job.run();
            } catch (Exception failure) {
                Shop.fail(new AssertionError(name + " has failed", failure));
            }
        }, name);
        thread.start();
    }

    boolean runs() {
        return stop.getCount() > 0;
    }

    void awaitStop() throws InterruptedException {
        stop.await();
    }

    synchronized void step() {
        long now = System.nanoTime();
        if (steps++ == 0) {
            pauseNs = now - lastStepNs;
        }
        lastStepNs = now;
    }

    void await(int more) throws Exception {
        long goal = steps() + more;
        Shop.until(name + " has worked", () -> steps() >= goal);
    }

    /** From the last step before the latest start to the first after it. */
    synchronized long pauseMs() {
        return pauseNs / 1_000_000;
    }

    private synchronized long steps() {
        return steps;
    }
}
