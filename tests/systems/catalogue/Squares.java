import java.io.IOException;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.ArrayDeque;
import java.util.Map;
import org.apache.storm.Config;
import org.apache.storm.StormSubmitter;
import org.apache.storm.spout.SpoutOutputCollector;
import org.apache.storm.task.TopologyContext;
import org.apache.storm.topology.BasicOutputCollector;
import org.apache.storm.topology.OutputFieldsDeclarer;
import org.apache.storm.topology.TopologyBuilder;
import org.apache.storm.topology.base.BaseBasicBolt;
import org.apache.storm.topology.base.BaseRichSpout;
import org.apache.storm.tuple.Fields;
import org.apache.storm.tuple.Tuple;
import org.apache.storm.tuple.Values;
import org.apache.storm.utils.Utils;

/** The topology of storm.py. It squares the numbers below the one in DIRECTORY/limit, and appends them to DIRECTORY/squares. */
public final class Squares {
    private Squares() {}

    public static void main(String[] arguments) throws Exception {
        String directory = arguments[0];
        TopologyBuilder builder = new TopologyBuilder();
        builder.setSpout("numbers", new Numbers(directory));
        builder.setBolt("square", new Square(), 2).fieldsGrouping("numbers", new Fields("number"));
        builder.setBolt("write", new Write(directory)).globalGrouping("square");
        Config config = new Config();
        config.setNumWorkers(2);
        config.setMessageTimeoutSecs(10);
        StormSubmitter.submitTopology("squares", config, builder.createTopology());
    }

    /** Emits each number until it has been processed. */
    static final class Numbers extends BaseRichSpout {
        private static final long serialVersionUID = 1;
        private final String directory;
        private final ArrayDeque<Long> failed = new ArrayDeque<>();
        private transient SpoutOutputCollector collector;
        private long next;

        Numbers(String directory) {
            this.directory = directory;
        }

        @Override
        public void open(Map<String, Object> config, TopologyContext context, SpoutOutputCollector collector) {
            this.collector = collector;
        }

        @Override
        public void nextTuple() {
            Long number = failed.poll();
            if (number == null && next < limit()) {
                number = next++;
            }
            if (number == null) {
                Utils.sleep(100);
            } else {
                collector.emit(new Values(number), number);
            }
        }

        @Override
        public void fail(Object number) {
            failed.add((Long) number);
        }

        @Override
        public void declareOutputFields(OutputFieldsDeclarer declarer) {
            declarer.declare(new Fields("number"));
        }

        private long limit() {
            try {
                return Long.parseLong(Files.readString(Path.of(directory, "limit")));
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }
    }

    static final class Square extends BaseBasicBolt {
        private static final long serialVersionUID = 1;

        @Override
        public void execute(Tuple tuple, BasicOutputCollector collector) {
            long number = tuple.getLong(0);
            collector.emit(new Values(number, number * number));
        }

        @Override
        public void declareOutputFields(OutputFieldsDeclarer declarer) {
            declarer.declare(new Fields("number", "square"));
        }
    }

    static final class Write extends BaseBasicBolt {
        private static final long serialVersionUID = 1;
        private final String directory;

        Write(String directory) {
            this.directory = directory;
        }

        @Override
        public void execute(Tuple tuple, BasicOutputCollector collector) {
            String line = tuple.getLong(0) + " " + tuple.getLong(1) + "\n";
            try {
                Files.writeString(Path.of(directory, "squares"), line, StandardOpenOption.CREATE, StandardOpenOption.APPEND);
            } catch (IOException error) {
                throw new UncheckedIOException(error);
            }
        }

        @Override
        public void declareOutputFields(OutputFieldsDeclarer declarer) {}
    }
}
