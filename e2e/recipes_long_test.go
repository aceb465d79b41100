//go:build machine && long

package e2e

import (
	"crypto/sha256"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

func TestRecipePostgreSQL(t *testing.T) {
	d := startDev(t)
	d.setSecret("postgres-replication", "0123456789abcdef\n")
	d.applyRecipe(recipe(t, "postgresql"))
	d.pv(psql("postgres-1", "CREATE TABLE t AS SELECT 'replicated' AS word")...)
	d.awaitOutput("replicated", psql("postgres-standby-1", "TABLE t")...)
	if _, err := d.try(psql("postgres-standby-1", "DELETE FROM t")...); err == nil {
		t.Fatal("the standby accepted a write")
	}

	// The failover of docs/how-to/recipes/postgresql.md.
	d.pv("unprotect", "postgres", "--yes")
	d.pv("scale", "postgres", "0", "--wait")
	d.waitReady("postgres", 0)
	d.pv(psql("postgres-standby-1", "SELECT pg_promote()")...)
	d.applyRecipe(strings.NewReplacer(
		"size: 1\n  aliases: [postgres-primary]", "size: 0", "extends: postgres", "extends: postgres\n  aliases: [postgres-primary]",
		"primary: postgres-1", "primary: postgres-standby-1", "pool: postgres,", "pool: postgres-standby,",
	).Replace(recipe(t, "postgresql")))
	d.awaitOutput("replicated", psql("postgres-standby-1", "DELETE FROM t RETURNING word")...)
}

// psql returns the arguments of the CLI that run a statement on a machine.
func psql(slot, statement string) []string {
	return []string{"exec", slot, "--", "runuser", "-u", "postgres", "--", "psql", "-Atc", statement}
}

func TestRecipeKafka(t *testing.T) {
	d := startDev(t)
	text := javaRecipe(t, "kafka", d.subnet.Gateway())
	d.applyRecipe(text)
	d.pv("exec", "--timeout", "5m", "kafka-1", "--", "sh", "-c", "seq 1000 | kcat -b kafka.provisionr.internal -P -t numbers -X enable.idempotence=true")
	d.applyRecipe(strings.Replace(text, `retentionHours: "168"`, `retentionHours: "24"`, 1))
	if n := strings.Count(d.pv("events", "--limit", "1000"), "TurnBegun"); n != 3 {
		t.Errorf("%d brokers restarted, want 3", n)
	}
	d.awaitOutput("500500", "exec", "kafka-3", "--", "sh", "-c", "kcat -b kafka.provisionr.internal -C -t numbers -e -q | jq -s add")
}

func TestRecipeCassandra(t *testing.T) {
	d := startDev(t)
	d.applyRecipe(javaRecipe(t, "cassandra", d.subnet.Gateway()))
	if out := d.pv("exec", "--timeout", "5m", "cassandra-1", "--", "nodetool", "status"); strings.Count(out, "UN ") != 3 {
		t.Fatalf("the ring does not have three nodes that are up:\n%s", out)
	}
	d.awaitOutput("", "exec", "cassandra-1", "--", "cassandra-java", "Cql",
		"CREATE KEYSPACE IF NOT EXISTS k WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
		"CREATE TABLE IF NOT EXISTS k.t (word text PRIMARY KEY)", "INSERT INTO k.t (word) VALUES ('replicated')")
	d.awaitOutput("replicated", "exec", "cassandra-3", "--", "cassandra-java", "Cql", "SELECT word FROM k.t")
}

func TestRecipeSpark(t *testing.T) {
	h := startHadoop(t)
	h.oneWorker()
	h.applyRecipe(h.text + "---\n" + smallSpark(t, h.subnet.Gateway()))
	h.sparkSums("spark-master-1")
}

func smallSpark(t *testing.T, gateway string) string {
	return strings.NewReplacer("size: 2", "size: 1", `replication: "2"`, `replication: "1"`).Replace(javaRecipe(t, "spark", gateway))
}

// sparkSums runs a job that writes to HDFS and reads the result.
func (h *hadoop) sparkSums(driver string) {
	h.prints(hadoopMaster, hdfs+"-mkdir -p /user/spark; "+hdfs+"-chown spark /user/spark", "")
	h.prints(driver, "runuser -u spark -- spark-java org.apache.spark.deploy.SparkSubmit --class Sum "+
		"--conf spark.executor.extraJavaOptions=-XX:TieredStopAtLevel=1 /opt/spark/jars/test-client.jar numbers", "sum 5050 on spark://")
	h.prints(hadoopMaster, hdfs+"-cat '/user/spark/numbers/part-*' | jq -s add", "5050")
}

func recipe(t testing.TB, name string) string {
	return string(read(t, filepath.Join(repo, "examples", name+".yaml")))
}

// javaRecipe returns a recipe that downloads its tarball from the host, and whose JVMs are small and start fast.
func javaRecipe(t *testing.T, name, gateway string) string {
	out := output(t, filepath.Join(repo, "tools", "recipe-tarball"), name)
	tarball := out[strings.LastIndex(out, "/var/cache/"):]
	listener, err := net.Listen("tcp", gateway+":0")
	if err != nil {
		t.Fatal(err)
	}
	serve := func(w http.ResponseWriter, r *http.Request) { http.ServeFile(w, r, tarball) }
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(serve)}}
	server.Start()
	t.Cleanup(server.Close)
	text := regexp.MustCompile(`- https://[^/]+`).ReplaceAllString(recipe(t, name), "- "+server.URL)
	text = regexp.MustCompile(`sha(256|512): \w+`).ReplaceAllString(text, fmt.Sprintf("sha256: %x", sha256.Sum256(read(t, tarball))))
	return regexp.MustCompile(`javaOptions: .*`).ReplaceAllString(text, "javaOptions: -Xms64m -Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
}

func (d *dev) applyRecipe(text string) {
	d.t.Helper()
	if out, err := d.try("apply", "-f", d.manifest(text), "--yes", "--timeout", "19m"); err != nil {
		d.t.Fatalf("%v\n%s\n%s", err, out, d.pv("events"))
	}
}

// clusterCA returns the ca.pem of docs/how-to/tools/api.md.
func (d *dev) clusterCA() string {
	return output(d.t, "jq", "-r", ".authorities[].certificate // empty", d.write("cluster.json", d.pv("cluster", "info", "-o", "json"))) + "\n"
}
