import module java.base;

/** Counts the words of its input. The process stays; bridge.py says what it reads and writes. */
public final class Words {
    /** The function. */
    static byte[] answer(byte[] input) throws Exception {
        int words = new StringTokenizer(new String(input, StandardCharsets.UTF_8)).countTokens();
        if (words == 0) {
            throw new IllegalArgumentException("no words in the input");
        }
        return (words + " words\n").getBytes(StandardCharsets.UTF_8);
    }

    static void send(DataOutputStream out, boolean failed, byte[] data) throws IOException {
        out.writeBoolean(failed);
        out.writeInt(data.length);
        out.write(data);
        out.flush();
    }

    public static void main(String[] arguments) throws Exception {
        DataInputStream in = new DataInputStream(new BufferedInputStream(System.in));
        DataOutputStream out = new DataOutputStream(System.out);
        // Standard output carries the answers, so what the function prints goes to the log.
        System.setOut(System.err);
        // Classes are loaded at their first use: this call puts them into the snapshot.
        answer("warm".getBytes(StandardCharsets.UTF_8));
        send(out, false, new byte[0]);
        while (true) {
            byte[] input;
            try {
                input = in.readNBytes(in.readInt());
            } catch (EOFException end) {
                return;
            }
            try {
                send(out, false, answer(input));
            } catch (Exception error) {
                send(out, true, error.toString().getBytes(StandardCharsets.UTF_8));
            }
        }
    }
}
