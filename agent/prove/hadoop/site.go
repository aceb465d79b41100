package hadoop

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"regexp"
	"strconv"
	"strings"
	"sync"

	"github.com/provisionr/provisionr/agent/prove"
)

// The simple names of the daemons' main classes.
const (
	nameNode        = "NameNode"
	dataNode        = "DataNode"
	resourceManager = "ResourceManager"
	nodeManager     = "NodeManager"
)

// installation is Hadoop as it is found on a machine.
type installation struct {
	site site
	// pids has the running daemons by main class.
	pids map[string]int
}

// findHadoop reads Hadoop's own configuration and finds its daemons among the pool's services.
func findHadoop(ctx context.Context, p *prove.Round) (*installation, error) {
	found := &installation{site: site{}, pids: map[string]int{}}
	for _, name := range []string{"core", "hdfs", "yarn", "mapred"} {
		content, err := p.Host.ReadFile(p.State.Pool.GetHadoopConfig() + "/" + name + "-site.xml")
		if err != nil && (name == "core" || !errors.Is(err, fs.ErrNotExist)) {
			return nil, err
		}
		found.site.parse(string(content))
	}
	for _, want := range p.State.Pool.GetServices() {
		u, err := p.Host.Units.Unit(ctx, want.GetName())
		if err != nil {
			return nil, err
		}
		args, err := p.Host.ReadFile(fmt.Sprintf("/proc/%d/cmdline", u.MainPID))
		if err != nil {
			continue // It is not running, which the services proof reports.
		}
		for arg := range strings.SplitSeq(string(args), "\x00") {
			if strings.HasPrefix(arg, "org.apache.hadoop.") {
				found.pids[arg[strings.LastIndexByte(arg, '.')+1:]] = u.MainPID
			}
		}
	}
	return found, nil
}

// site holds the properties of Hadoop's *-site.xml files.
type site map[string]string

// siteSyntax returns the patterns of a comment and a property. Unlike encoding/xml, they accept any declared encoding.
var siteSyntax = sync.OnceValues(func() (comment, property *regexp.Regexp) {
	return regexp.MustCompile(`(?s)<!--.*?-->`), regexp.MustCompile(`(?s)<property>(.*?)</property>|<property\s+name="([^"]*)"\s+value="([^"]*)"`)
})

func (c site) parse(xml string) {
	comment, property := siteSyntax()
	for _, m := range property.FindAllStringSubmatch(comment.ReplaceAllString(xml, ""), -1) {
		if name := cmp.Or(m[2], prove.Between(m[1], "<name>", "</name>")); name != "" {
			c[name] = cmp.Or(m[3], prove.Between(m[1], "<value>", "</value>"))
		}
	}
}

// get returns a property or its default, with up to 20 references such as ${hadoop.tmp.dir} expanded, as Hadoop does.
func (c site) get(name, fallback string) string {
	value := cmp.Or(c[name], fallback)
	for range 20 {
		ref := prove.Between(value, "${", "}")
		value = strings.Replace(value, "${"+ref+"}", c[ref], 1)
	}
	return value
}

// hadoopPort is a port on which a daemon listens.
type hadoopPort struct {
	daemon, property string
	defaultPort      uint32
	// needed says that other machines of the cluster must reach it.
	needed bool
}

var dataNodeWeb = hadoopPort{dataNode, "dfs.datanode.http.address", 9864, false}

// hadoopPorts has the defaults of Hadoop 3's *-default.xml files. With 0, the daemon picks a random port.
var hadoopPorts = []hadoopPort{
	{nameNode, "fs.defaultFS", 8020, true},
	{nameNode, "dfs.namenode.http-address", 9870, false},
	{resourceManager, "yarn.resourcemanager.scheduler.address", 8030, true},
	{resourceManager, "yarn.resourcemanager.resource-tracker.address", 8031, true},
	{resourceManager, "yarn.resourcemanager.address", 8032, true},
	{resourceManager, "yarn.resourcemanager.admin.address", 8033, false},
	{resourceManager, "yarn.resourcemanager.webapp.address", 8088, false},
	dataNodeWeb,
	{dataNode, "dfs.datanode.address", 9866, true},
	{dataNode, "dfs.datanode.ipc.address", 9867, true},
	{nodeManager, "yarn.nodemanager.address", 0, true},
	{nodeManager, "yarn.nodemanager.webapp.address", 8042, false},
	{nodeManager, "mapreduce.shuffle.port", 13562, true},
	{nodeManager, "yarn.app.mapreduce.am.job.client.port-range", 0, true},
}

// port returns the port in an address, URL or number, or the last one of a range.
func (c site) port(of hadoopPort) uint32 {
	value := strings.TrimSuffix(c.get(of.property, ""), "/")
	separators := ":"
	if strings.HasSuffix(of.property, "-range") {
		separators = ",-"
	}
	if n, err := strconv.ParseUint(value[strings.LastIndexAny(value, separators)+1:], 10, 16); err == nil {
		return uint32(n)
	}
	return of.defaultPort
}

// master returns the host of the NameNode or the ResourceManager, and "" for other daemons.
func (c site) master(daemon string) string {
	switch daemon {
	case nameNode:
		host, _, _ := strings.Cut(prove.Between(c.get("fs.defaultFS", ""), "hdfs://", "/"), ":")
		return host
	case resourceManager:
		return c.get("yarn.resourcemanager.hostname", "")
	}
	return ""
}
