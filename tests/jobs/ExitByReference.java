package apps;

import java.util.function.IntConsumer;

/** Exits with 6 through a method reference: to that of the runtime if it has an argument. */
public final class ExitByReference {
  private ExitByReference() {}

  public static void main(String[] args) {
    IntConsumer exit = args.length == 0 ? System::exit : Runtime.getRuntime()::exit;
    exit.accept(6);
  }
}
