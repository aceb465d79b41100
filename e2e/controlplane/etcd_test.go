//go:build machine

package controlplane

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net/http"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/types/known/emptypb"
)

// etcd is a cluster of the etcd in PATH, with its default settings and TLS on all links.
type etcd struct {
	t     testing.TB
	nodes []*node
}

func newEtcd(t testing.TB) *etcd {
	e := &etcd{t, newNodes(t, 3)}
	for _, n := range e.nodes {
		e.start(n)
		n.conn = dial(t, n.address+":2379", &tls.Config{InsecureSkipVerify: true}) // --auto-tls certificates are self-signed.
	}
	return e
}

func (e *etcd) start(n *node) {
	var members []string
	for _, m := range e.nodes {
		members = append(members, m.name+"=https://"+m.address+":2380")
	}
	clients, peers := "https://"+n.address+":2379", "https://"+n.address+":2380"
	n.run("etcd", "--name", n.name, "--data-dir", n.data(), "--auto-tls", "--peer-auto-tls", "--initial-cluster", strings.Join(members, ","),
		"--listen-client-urls", clients, "--advertise-client-urls", clients, "--listen-peer-urls", peers, "--initial-advertise-peer-urls", peers,
		"--listen-metrics-urls", "http://"+n.address+":2381")
}

// put encodes the two fields of etcdserverpb.PutRequest by hand, which avoids a dependency on etcd's modules.
func (e *etcd) put(ctx context.Context, conn *grpc.ClientConn, key string) error {
	fields := protowire.AppendString(protowire.AppendTag(nil, 1, protowire.BytesType), key)
	fields = protowire.AppendBytes(protowire.AppendTag(fields, 2, protowire.BytesType), value)
	request := &emptypb.Empty{}
	request.ProtoReflect().SetUnknown(fields)
	return conn.Invoke(ctx, "/etcdserverpb.KV/Put", request, &emptypb.Empty{})
}

func (e *etcd) leader() (leader *node) {
	client := &http.Client{Transport: &http.Transport{DisableKeepAlives: true}, Timeout: waitTimeout}
	for _, n := range e.nodes {
		eventually(e.t, n.name+" accepts writes", func(ctx context.Context) error { return e.put(ctx, n.conn, "probe") })
	}
	eventually(e.t, "etcd has a leader", func(context.Context) error {
		for _, leader = range e.nodes {
			response, err := client.Get("http://" + leader.address + ":2381/metrics")
			if err != nil {
				return err
			}
			metrics, err := io.ReadAll(response.Body)
			if response.Body.Close(); err != nil || strings.Contains(string(metrics), "\netcd_server_is_leader 1") {
				return err
			}
		}
		return errors.New("no member leads")
	})
	return leader
}
