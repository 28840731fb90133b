package apps;

/** Writes so many parts of so many numbered rows to standard output, each part at once. */
public class LargeWrites {
    public static void main(String[] args) {
        String filler = new String(new char[92]).replace('\0', 'r');
        int row = 1000000;
        for (int part = 0; part < Integer.parseInt(args[0]); part++) {
            StringBuilder rows = new StringBuilder();
            for (int count = 0; count < Integer.parseInt(args[1]); count++) {
                rows.append(row++).append(filler).append('\n');
            }
            byte[] bytes = rows.toString().getBytes();
            System.out.write(bytes, 0, bytes.length);
        }
    }
}
