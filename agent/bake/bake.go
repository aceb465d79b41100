//go:build linux

package bake

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path"
	"path/filepath"
	"syscall"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/provisionr/provisionr/agent/host"
	"github.com/provisionr/provisionr/agent/stored"
	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/internal/errs"
	"github.com/provisionr/provisionr/internal/pki"
	"github.com/provisionr/provisionr/internal/times"
	agentv1 "github.com/provisionr/provisionr/proto/agent/v1"
)

const (
	// begunPath is a marker file that shows that baking has started, so the machine differs from its base image.
	begunPath = "/var/lib/provisionr-agent/baking"
	// maxRecipe bounds a recipe in bytes.
	maxRecipe = 16 << 20
	// connectTimeout bounds the dial of a server, and also the handshake.
	connectTimeout = 15 * time.Second
)

// Order returns the bootstrap file if it instructs this machine to bake an image, and otherwise nil.
func Order(h *host.Host) *cloudinit.Bootstrap {
	var b cloudinit.Bootstrap
	if content, err := h.ReadFile(cloudinit.BootstrapPath); err != nil || json.Unmarshal(content, &b) != nil || len(b.BakeEndpoints) == 0 {
		return nil
	}
	return &b
}

// Run prepares this machine's disk as an image. It fetches the recipe (the packages and downloads) from the servers, installs it,
// reports the result and powers the machine off.
func Run(ctx context.Context, h *host.Host, order *cloudinit.Bootstrap, log *slog.Logger) error {
	config, err := pki.ClientTLS(pki.ClientConfig{Pins: order.CAPins, Cluster: order.ClusterID})
	if err != nil {
		return err
	}
	transport := &http.Transport{
		DialContext:     (&net.Dialer{Timeout: connectTimeout}).DialContext,
		TLSClientConfig: config, TLSHandshakeTimeout: connectTimeout, MaxIdleConnsPerHost: stored.Parallel,
	}
	h.Stored = &lockFiles{order: order, client: &http.Client{Transport: transport, Timeout: fileTimeout}}
	servers := servers{order, &http.Client{Transport: transport, Timeout: 30 * time.Second}, log}
	answer, err := servers.call(ctx, http.MethodGet, nil)
	if err != nil {
		return err
	}
	recipe, result := &agentv1.Recipe{}, &agentv1.BakeResult{}
	if err = proto.Unmarshal(answer, recipe); err == nil {
		result.LeftOut, err = bake(ctx, h, recipe, log)
	}
	if err != nil {
		log.Error("cannot bake", "error", err)
		if result.Error = err.Error(); errs.HintOf(err) != "" {
			result.Error += ": " + errs.HintOf(err)
		}
	}
	report, err := proto.Marshal(result)
	if err != nil {
		return err
	}
	if _, err := servers.call(ctx, http.MethodPost, report); err != nil {
		return err
	}
	// Use --force, because units that stop normally would write a random seed, leases and logs again. File systems are still unmounted.
	_, err = h.Commands.Run(ctx, host.Command{Path: "systemctl", Args: []string{"poweroff", "--force"}})
	return err
}

// bake installs the recipe and removes the machine's identity. It returns the packages and downloads that are not in the image.
func bake(ctx context.Context, h *host.Host, recipe *agentv1.Recipe, log *slog.Logger) (leftOut []string, err error) {
	if _, err := h.ReadFile(begunPath); err == nil {
		return nil, errs.New(errs.Internal, "the baking machine or its agent was restarted")
	}
	if err := errors.Join(h.MkdirAll(path.Dir(begunPath), 0o700), h.WriteFile(begunPath, nil, host.Attributes{})); err != nil {
		return nil, err
	}
	// Wait for the boot to finish, so that files written during boot are not attributed to a package. A failed unit does not matter.
	_, _ = h.Commands.Run(ctx, host.Command{Path: "systemctl", Args: []string{"is-system-running", "--wait"}, Timeout: 10 * time.Minute})
	if leftOut, err = install(ctx, h, recipe, log); err != nil {
		return nil, err
	}
	// Stop journald from recreating its files after scrub. If it lacks this option, the files contain only the last few lines.
	_, _ = h.Commands.Run(ctx, host.Command{Path: "journalctl", Args: []string{"--relinquish-var"}})
	defer syscall.Sync() // Flush the changes to disk before success is reported.
	return leftOut, scrub(h)
}

// scrub removes the machine's identity, and empties its logs.
func scrub(h *host.Host) (err error) {
	for _, pattern := range identityFiles {
		files, _ := filepath.Glob(filepath.Join(h.Root, pattern)) // The patterns are valid.
		for _, file := range files {
			err = errors.Join(err, os.RemoveAll(file))
		}
	}
	emptied := filepath.WalkDir(filepath.Join(h.Root, "/var/log"), func(file string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			err = os.Truncate(file, 0)
		}
		return err
	})
	// An empty machine-id is filled at boot. A missing one would also have systemd enable all units that its presets name (machine-id(5)).
	return errors.Join(err, emptied, forgetTemporaryDisks(h), os.Truncate(filepath.Join(h.Root, "/etc/machine-id"), 0),
		h.WriteFile("/etc/hostname", []byte("localhost\n"), host.Attributes{}), h.Label("/etc/hostname"))
}

// servers is an HTTP client for the bake endpoints of the cluster's servers, which it verifies by their pinned CA.
type servers struct {
	order  *cloudinit.Bootstrap
	client *http.Client
	log    *slog.Logger
}

// call sends a request to each server in rotation until it succeeds. It has no deadline, because the servers delete a machine that
// takes too long.
func (s servers) call(ctx context.Context, method string, body []byte) ([]byte, error) {
	for try := 0; ; try++ {
		answer, err := s.callEndpoint(ctx, s.order.BakeEndpoints[try%len(s.order.BakeEndpoints)], method, body)
		if err == nil {
			return answer, nil
		}
		s.log.Warn("cannot reach a server", "error", err)
		if !times.Sleep(ctx, time.Duration(min(try+1, 10))*time.Second) {
			return nil, ctx.Err()
		}
	}
}

func (s servers) callEndpoint(ctx context.Context, endpoint, method string, body []byte) ([]byte, error) {
	request, err := http.NewRequestWithContext(ctx, method, "https://"+endpoint+cloudinit.BakePath+s.order.MachineID, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	request.Header.Set(cloudinit.TokenHeader, s.order.Token)
	response, err := s.client.Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", endpoint, response.Status)
	}
	return io.ReadAll(io.LimitReader(response.Body, maxRecipe))
}
