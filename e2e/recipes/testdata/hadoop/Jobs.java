import java.io.IOException;
import org.apache.hadoop.fs.FSDataOutputStream;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.io.IOUtils;
import org.apache.hadoop.io.IntWritable;
import org.apache.hadoop.io.LongWritable;
import org.apache.hadoop.io.Text;
import org.apache.hadoop.mapreduce.Job;
import org.apache.hadoop.mapreduce.Mapper;
import org.apache.hadoop.mapreduce.lib.input.NLineInputFormat;
import org.apache.hadoop.mapreduce.lib.map.TokenCounterMapper;
import org.apache.hadoop.mapreduce.lib.output.FileOutputFormat;
import org.apache.hadoop.mapreduce.lib.reduce.IntSumReducer;

/**
 * The MapReduce jobs of the tests. Usage: wordcount|pi|reread LINE... The lines are written to HDFS, each gets a map task, and the
 * reducer's sums are printed.
 */
public final class Jobs {
  /** Counts the points of a 1000 by 1000 grid that lie in a quarter circle, in the rows "FIRST END". */
  public static final class Pi extends Mapper<LongWritable, Text, Text, IntWritable> {
    @Override
    protected void map(LongWritable offset, Text line, Context context) throws IOException, InterruptedException {
      String[] rows = line.toString().split(" ");
      int inside = 0;
      for (int y = Integer.parseInt(rows[0]); y < Integer.parseInt(rows[1]); y++) {
        for (int x = 0; x < 1000; x++) {
          inside += Math.hypot(x + 0.5, y + 0.5) <= 1000 ? 1 : 0;
        }
      }
      context.write(new Text("millionths"), new IntWritable(4 * inside));
    }
  }

  /** Creates FILE.reading, and reads from all parts of FILE for as long as that exists. */
  public static final class Reread extends Mapper<LongWritable, Text, Text, IntWritable> {
    @Override
    protected void map(LongWritable offset, Text line, Context context) throws IOException, InterruptedException {
      FileSystem fs = FileSystem.get(context.getConfiguration());
      Path file = new Path(line.toString());
      Path marker = file.suffix(".reading");
      long tenth = fs.getFileStatus(file).getLen() / 10;
      fs.create(marker).close();
      for (int i = 0; fs.exists(marker); i++) {
        try (var in = fs.open(file)) {
          in.readFully(i % 10 * tenth, new byte[4096]);
        }
        context.progress();
        Thread.sleep(500);
      }
      context.write(new Text("attempts"), new IntWritable(context.getTaskAttemptID().getId() + 1));
    }
  }

  public static void main(String[] args) throws Exception {
    Job job = Job.getInstance();
    FileSystem fs = FileSystem.get(job.getConfiguration());
    Path input = new Path(args[0] + "-" + System.currentTimeMillis());
    Path output = input.suffix(".out");
    try (FSDataOutputStream out = fs.create(input)) {
      for (int i = 1; i < args.length; i++) {
        out.writeBytes(args[i] + "\n");
      }
    }
    switch (args[0]) {
      case "wordcount" -> job.setMapperClass(TokenCounterMapper.class);
      case "pi" -> job.setMapperClass(Pi.class);
      case "reread" -> job.setMapperClass(Reread.class);
      default -> throw new IllegalArgumentException("unknown job " + args[0]);
    }
    job.setJarByClass(Jobs.class);
    job.setInputFormatClass(NLineInputFormat.class);
    job.setReducerClass(IntSumReducer.class);
    job.setOutputKeyClass(Text.class);
    job.setOutputValueClass(IntWritable.class);
    job.setSpeculativeExecution(false);
    NLineInputFormat.addInputPath(job, input);
    FileOutputFormat.setOutputPath(job, output);
    if (!job.waitForCompletion(true)) {
      throw new IOException(job.getStatus().getFailureInfo());
    }
    IOUtils.copyBytes(fs.open(new Path(output, "part-r-00000")), System.out, 4096, true);
  }
}
