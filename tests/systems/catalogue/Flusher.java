import java.io.OutputStream;
import java.nio.file.Files;
import java.nio.file.Paths;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;

/** Writes lines to one HDFS file with hflush, and then to a local file, until a byte arrives on stdin. */
public class Flusher {
    public static void main(String[] files) throws Exception {
        try (FSDataOutputStream remote = FileSystem.get(new Configuration()).create(new Path(files[0]));
                OutputStream local = Files.newOutputStream(Paths.get(files[1]))) {
            for (int number = 0; System.in.available() == 0; number++) {
                byte[] line = (number + "\n").getBytes();
                remote.write(line);
                remote.hflush();
                local.write(line);
                Thread.sleep(200);
            }
        }
    }
}
