package hadoop

import (
	"os"
	"strings"
	"testing"

	"github.com/provisionr/provisionr/agent/desired"
	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/e2e/support/hosttest"
	"github.com/provisionr/provisionr/e2e/support/provetest"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const yarnSite = `<configuration>
  <property>
    <name>yarn.nodemanager.disk-health-checker.max-disk-utilization-per-disk-percentage</name>
    <value>${most}</value>
  </property>
  <property name="most" value="100"/>
  <!-- <property name="most" value="-1"/> -->
  <property name="yarn.nodemanager.address" value="0.0.0.0:8041"/>
</configuration>`

// hadoopMachine returns a fake machine with a healthy NameNode and NodeManager. Its getent prints the file getent/DATABASE.
func hadoopMachine(t *testing.T) (*provetest.World, *desired.State) {
	w, s := provetest.New(t, Proofs...), provetest.State()
	s.Pool.HadoopConfig = "/etc/hadoop"
	s.Pool.Services = []*agentv1.Service{{Name: "nn.service"}, {Name: "nm.service"}}
	for i, service := range s.Pool.Services {
		w.Host.Units.(*hosttest.Units).Set(service.Name, host.Unit{Active: "active", MainPID: 7 + i})
	}
	for name, content := range map[string]string{
		"etc/hadoop/core-site.xml": "", "etc/hadoop/yarn-site.xml": yarnSite,
		"proc/7/cmdline":         "java\x00org.apache.hadoop.hdfs.server.namenode.NameNode\x00",
		"proc/8/cmdline":         "java\x00org.apache.hadoop.yarn.server.nodemanager.NodeManager\x00",
		"proc/7/limits":          "Max processes   unlimited  unlimited  processes\nMax open files  32768  32768  files\n",
		"proc/sys/vm/swappiness": "1\n",
		"sys/kernel/mm/transparent_hugepage/enabled": "always madvise [never]\n",
		"getent/hosts":  "10.0.0.1  zk-1.example.internal zk-1\n10.0.0.2  zk-2.example.internal\n",
		"getent/ahosts": "10.0.0.1  STREAM zk-1.example.internal\n10.0.0.2  STREAM zk-2.example.internal\n",
	} {
		w.Write(t, name, content)
	}
	for _, database := range []string{"hosts", "ahosts"} {
		w.Host.Commands.(*hosttest.Commands).On("getent "+database, func(hosttest.Call) (host.Result, error) {
			out, err := w.Host.ReadFile("/getent/" + database)
			return host.Result{Stdout: out}, err
		})
	}
	return w, s
}

// Each case changes one thing on a healthy Hadoop machine. fails lists the proofs (checks) that must then fail, and found is a part of
// their findings. file overwrites a file, and drop makes connections to the addresses time out.
func TestHadoopInstallation(t *testing.T) {
	file := func(name, content string) func(*provetest.World, *desired.State) {
		return func(w *provetest.World, _ *desired.State) { w.Write(t, name, content) }
	}
	drop := func(addresses ...string) func(*provetest.World, *desired.State) {
		return func(w *provetest.World, _ *desired.State) {
			for _, address := range addresses {
				w.Ports[address] = provetest.Port{Err: os.ErrDeadlineExceeded}
			}
		}
	}
	for name, c := range map[string]struct {
		change       func(*provetest.World, *desired.State)
		fails, found string
	}{
		"healthy": {drop(), "", ""},
		// The peer's agent (port 7446) is silent too, so no firewall is to blame.
		"a peer is down":   {drop("10.0.0.2:8041", "10.0.0.2:7446"), "", ""},
		"a filtered port":  {drop("10.0.0.2:8041"), "ports", "zk-2:8041"},
		"no reverse name":  {file("getent/hosts", "10.0.0.1 zk-1.example.internal\n"), "namenode", "cannot be resolved (ip=10.0.0.2, hostname=10.0.0.2)"},
		"no way back":      {file("getent/ahosts", "10.0.0.1 STREAM\n"), "namenode", "Datanode denied communication"},
		"short name first": {file("getent/hosts", "10.0.0.1 zk-1 zk-1.example.internal\n"), "java namenode", "getCanonicalHostName returns zk-1"},
		"few files":        {file("proc/7/limits", "Max open files  1024  524288  files\n"), "limits", "Too many open files"},
		// Any disk exceeds a threshold of -1%.
		"a full disk": {file("etc/hadoop/yarn-site.xml", strings.Replace(yarnSite, "100", "-1", 1)), "disk", "local-dirs usable space"},
		"huge pages":  {file("sys/kernel/mm/transparent_hugepage/enabled", "[always] never\n"), "hugepages", "always"},
		"swappiness":  {file("proc/sys/vm/swappiness", "60\n"), "swappiness", "60"},
		"open to all": {func(_ *provetest.World, s *desired.State) { s.Pool.Firewall.Rules[0].Ports[0].Last = 8020 },
			"exposure", "port 8020 of the NameNode"},
	} {
		w, s := hadoopMachine(t)
		c.change(w, s)
		var fails, found []string
		for _, p := range w.Own(t.Context(), s) {
			if p.State != agentv1.ProofState_PROOF_STATE_PROVEN {
				fails, found = append(fails, strings.TrimPrefix(p.Assumption, "hadoop.")), append(found, p.Found)
			}
		}
		if strings.Join(fails, " ") != c.fails || !strings.Contains(strings.Join(found, " "), c.found) {
			t.Errorf("%s: %q fail with %q, want %q with %q", name, fails, found, c.fails, c.found)
		}
	}
}

func TestJavaStartsFromTheKernelsHostName(t *testing.T) {
	w, s := hadoopMachine(t)
	w.Write(t, "proc/sys/kernel/hostname", "other\n")
	w.Host.Commands.(*hosttest.Commands).Answer("getent ahosts -- other", "")
	got := w.Own(t.Context(), s)[0]
	if want := "other does not resolve"; got.State != agentv1.ProofState_PROOF_STATE_FAILED || !strings.Contains(got.Found, want) {
		t.Errorf("got %v, want a failure with %q", got, want)
	}
}

func FuzzHadoopSite(f *testing.F) {
	f.Add(yarnSite)
	f.Add(`<property name="fs.defaultFS" value="hdfs://${fs.defaultFS}:99999"/>`)
	f.Fuzz(func(t *testing.T, xml string) {
		c := site{}
		c.parse(xml)
		for _, of := range hadoopPorts {
			if port, master := c.port(of), c.master(of.daemon); port > 65535 || len(master) > 21*len(xml) {
				t.Errorf("%s is at %s:%d", of.property, master, port)
			}
		}
	})
}

func TestHadoopSiteIgnoresCommentsInsideAProperty(t *testing.T) {
	c := site{}
	c.parse(`<property><name>fs.defaultFS</name><!-- <value>hdfs://old</value> --><value>hdfs://new</value></property>`)
	if got := c.master(nameNode); got != "new" {
		t.Errorf("the NameNode is %q, want new", got)
	}
}
