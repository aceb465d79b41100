import java.util.stream.IntStream;
import org.apache.spark.SparkConf;
import org.apache.spark.api.java.JavaSparkContext;

/** Writes the numbers 1 to 100 to the default file system, reads them back and prints their sum. */
public final class Sum {
  public static void main(String[] args) {
    try (JavaSparkContext spark = new JavaSparkContext(new SparkConf())) {
      spark.parallelize(IntStream.rangeClosed(1, 100).boxed().toList(), 2).saveAsTextFile(args[0]);
      int sum = spark.textFile(args[0]).map(Integer::parseInt).reduce(Integer::sum);
      System.out.println("sum " + sum + " on " + spark.master());
    }
  }
}
