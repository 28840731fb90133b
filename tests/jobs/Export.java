package apps;

/** Writes every byte and then numbered rows to standard output, between lines of other kinds. */
public class Export {
    public static void main(String[] args) {
        for (int value = 0; value < 256; value++) System.out.write(value);
        org.apache.logging.log4j.LogManager.getLogger("export").error("logged");
        for (int row = 0; row < Integer.parseInt(args[0]); row++) {
            System.out.println(row + "," + new String(new char[93]).replace('\0', 'x'));
            if (row % 10 == 0) System.err.println("at " + row);
        }
        System.out.print("end");
    }
}
