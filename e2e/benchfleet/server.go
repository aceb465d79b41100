package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/provisionr/provisionr/client"
	"github.com/provisionr/provisionr/internal/pki"
)

// serverAddress is one that tools/bench-fleet gives the loopback interface, because a static provider refuses servers on 127.0.0.1.
const serverAddress = "198.18.0.1"

// server is the server under test, with clients of its administrator.
type server struct {
	process
	binary, dir string
	log         *os.File
	admin       client.Config
	api         *client.Client
	web         *http.Client
}

func (s *server) adminConfig() string { return filepath.Join(s.dir, "data/admin/config.yaml") }

func (s *server) command(ctx context.Context, config string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, s.binary, args...)
	cmd.Env = append(os.Environ(), "PROVISIONR_CONFIG="+config)
	return cmd
}

// start starts the server, on the data that it had before, and waits until it serves.
func (s *server) start(ctx context.Context) (err error) {
	ready := filepath.Join(s.dir, "data/ready")
	_ = os.Remove(ready) // A killed server leaves it.
	cmd := s.command(context.WithoutCancel(ctx), filepath.Join(s.dir, "config.yaml"), "server", "--bootstrap", "--name", "s1",
		"--advertise", serverAddress, "--listen", serverAddress,
		"--data", filepath.Join(s.dir, "data"), "--cache", filepath.Join(s.dir, "cache"))
	cmd.Stdout, cmd.Stderr = s.log, s.log
	if s.process, err = start(cmd); err != nil {
		return err
	}
	for _, err := os.Stat(ready); err != nil; _, err = os.Stat(ready) {
		if err := sleep(ctx, pollAtLeast); err != nil || s.kib("VmRSS") == 0 {
			s.kill()
			log, _ := os.ReadFile(s.log.Name())
			return errors.Join(err, fmt.Errorf("the server does not serve; its log ends with:\n%s", log[max(0, len(log)-2000):]))
		}
	}
	return s.connect()
}

// connect makes new clients, which have no back-off from an outage.
func (s *server) connect() (err error) {
	if s.admin, err = loadAdmin(s.adminConfig()); err != nil {
		return err
	}
	roots, err := pki.ParseCerts(s.admin.CA)
	if err != nil {
		return err
	}
	config, err := pki.ClientTLS(pki.ClientConfig{
		Certificate: func() (*tls.Certificate, error) { return s.admin.Certificate, nil },
		Roots:       func() []*x509.Certificate { return roots },
	})
	if err != nil {
		return err
	}
	s.web = &http.Client{Transport: &http.Transport{TLSClientConfig: config, MaxIdleConnsPerHost: parallel}}
	s.api, err = client.New(s.admin)
	return err
}

func (s *server) stop() {
	s.kill()
	_ = s.api.Close()
}

func loadAdmin(config string) (client.Config, error) {
	if err := os.Setenv("PROVISIONR_CONFIG", config); err != nil {
		return client.Config{}, err
	}
	return client.LoadConfig("")
}

func (s *server) get(ctx context.Context, path string) (string, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+s.admin.Servers[0]+path, nil)
	if err != nil {
		return "", err
	}
	response, err := s.web.Do(request)
	if err != nil {
		return "", err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(response.Body)
	if response.StatusCode != http.StatusOK {
		return "", fmt.Errorf("cannot get %s: %s: %s", path, response.Status, body)
	}
	return string(body), err
}

// profile saves a profile with the server's own command line. A server that is too old for that is measured nevertheless.
func (s *server) profile(ctx context.Context, kind, file string, flags ...string) {
	out, err := s.command(ctx, s.adminConfig(), append([]string{"cluster", "profile", kind, "s1", file}, flags...)...).CombinedOutput()
	if err != nil {
		progress("cannot save %s: %v: %s", file, err, out)
	}
}
