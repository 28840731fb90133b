package com.logs.jobs;

import com.typesafe.config.Config;
import java.io.File;
import java.util.Collections;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutorService;
import java.util.concurrent.Executors;
import org.apache.spark.api.java.JavaSparkContext;
import spark.jobserver.api.JobEnvironment;
import spark.jobserver.japi.JSparkJob;

/** As `Acts` on its shared pool. */
public class JavaActs implements JSparkJob<String> {
  private static final ExecutorService POOL = Executors.newFixedThreadPool(2);

  static {
    for (int thread = 0; thread < 2; thread++) POOL.execute(Thread::yield);
  }

  private static void await(String gate) throws Exception {
    new File(gate + ".started").createNewFile();
    try {
      while (!new File(gate + ".open").exists()) Thread.sleep(20);
    } catch (InterruptedException error) {
      new File(gate + ".interrupted").createNewFile();
      throw error;
    }
  }

  @Override
  public String run(JavaSparkContext sc, JobEnvironment runtime, Config config) {
    String gate = config.getString("gate");
    Runnable action = () ->
        sc.parallelize(Collections.singletonList(gate), 1).foreach(JavaActs::await);
    try {
      CompletableFuture.runAsync(action, POOL).get();
    } catch (Exception error) {
      throw new IllegalStateException(error);
    }
    return "done";
  }

  @Override
  public Config verify(JavaSparkContext sc, JobEnvironment runtime, Config config) {
    return config;
  }
}
