//go:build machine

package harness

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc"

	provisionrv1 "github.com/provisionr/provisionr/proto/provisionr/v1"
)

// Servers is a cluster of three servers, with direct connections to them.
type Servers struct {
	*Cluster
	Conns []*grpc.ClientConn // Conns[0] leads to server 1.
}

// ConnectToServers connects to each of the cluster's three servers as the administrator.
func (c *Cluster) ConnectToServers() *Servers {
	s := &Servers{Cluster: c}
	for n := 1; n <= 3; n++ {
		s.Conns = append(s.Conns, c.Dial(c.APIAddress(n), c.AdminCertificate()))
	}
	return s
}

// ClusterInfo returns the nth server's response to GetCluster.
func (s *Servers) ClusterInfo(n int, consistency provisionrv1.Consistency) (*provisionrv1.GetClusterResponse, error) {
	ctx, cancel := context.WithTimeout(s.T.Context(), CallTimeout)
	defer cancel()
	return provisionrv1.NewClusterServiceClient(s.Conns[n-1]).GetCluster(ctx,
		&provisionrv1.GetClusterRequest{Consistency: consistency}, grpc.WaitForReady(true))
}

// Leader waits until every connected server reports a leader, and returns the leader's number.
func (s *Servers) Leader() (number int) {
	s.T.Helper()
	s.Eventually("there is a leader", 20*time.Second, func() error {
		for n := range s.Conns {
			info, err := s.ClusterInfo(n+1, provisionrv1.Consistency_CONSISTENCY_LEADER)
			if err != nil {
				return err
			}
			if number, err = strconv.Atoi(strings.TrimPrefix(info.GetLeader(), "s")); err != nil {
				return err
			}
		}
		return nil
	})
	return number
}

// WaitForVoters waits until all three servers are alive and vote, so that the cluster can survive the loss of one.
func (s *Servers) WaitForVoters() {
	s.T.Helper()
	s.Eventually("three servers vote", 20*time.Second, func() error {
		resp, err := provisionrv1.NewClusterServiceClient(s.Conns[0]).ListMembers(s.T.Context(), &provisionrv1.ListMembersRequest{})
		if err != nil {
			return err
		}
		voters := 0
		for _, m := range resp.GetMembers() {
			if m.GetVoter() && m.GetHealth() == "alive" {
				voters++
			}
		}
		if voters != 3 {
			return fmt.Errorf("there are %d live voters", voters)
		}
		return nil
	})
}

// ServerPID returns the process ID of the nth server.
func (c *Cluster) ServerPID(n int) (int, error) {
	text, err := os.ReadFile(filepath.Join(c.DataDir(), "s"+strconv.Itoa(n), "lock"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// KillServer kills the nth of several servers, and waits until `provisionr dev` has started a new process for it.
func (c *Cluster) KillServer(n int) {
	c.T.Helper()
	pid, err := c.ServerPID(n)
	if err == nil {
		err = syscall.Kill(pid, syscall.SIGKILL)
	}
	if err != nil {
		c.T.Fatalf("cannot kill server %d: %v", n, err)
	}
	c.Eventually(fmt.Sprintf("another process is server %d", n), 20*time.Second, func() error {
		if now, err := c.ServerPID(n); err != nil || now == pid {
			return errors.Join(err, fmt.Errorf("its process is %d", now))
		}
		return nil
	})
}
