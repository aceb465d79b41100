package model

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"time"
)

// The module that ships the models, and the version that the sums below belong to.
const (
	modulePath    = "github.com/aws/aws-sdk-go"
	moduleVersion = "v1.55.8"
)

// Models contains AWS's machine-readable API models of the services that the fake implements.
type Models struct {
	EC2, SSM, STS, Quotas *Service
}

// Service is the model of one service.
type Service struct {
	Metadata struct {
		APIVersion   string `json:"apiVersion"`
		Protocol     string `json:"protocol"`
		XMLNamespace string `json:"xmlNamespace"`
		TargetPrefix string `json:"targetPrefix"`
		JSONVersion  string `json:"jsonVersion"`
	} `json:"metadata"`
	Operations map[string]*Operation `json:"operations"`
	Shapes     map[string]*Shape     `json:"shapes"`
}

// Operation describes an API action. Input or Output is nil if the action has none.
type Operation struct {
	Input  *Ref `json:"input"`
	Output *Ref `json:"output"`
}

// Ref refers to a shape by name, and says how the value is named on the wire.
type Ref struct {
	Shape         string `json:"shape"`
	LocationName  string `json:"locationName"`
	QueryName     string `json:"queryName"`
	ResultWrapper string `json:"resultWrapper"`
	Flattened     bool   `json:"flattened"`
}

// Shape is AWS's term for a data type in an API model.
type Shape struct {
	Type      string          `json:"type"`
	Members   map[string]*Ref `json:"members"`
	Required  []string        `json:"required"`
	Member    *Ref            `json:"member"`
	Key       *Ref            `json:"key"`
	Value     *Ref            `json:"value"`
	Enum      []string        `json:"enum"`
	Min       *float64        `json:"min"`
	Max       *float64        `json:"max"`
	Pattern   string          `json:"pattern"`
	Flattened bool            `json:"flattened"`
}

// files lists the model files in the module. Their SHA-256 sums pin the versions with which the tests are known to pass.
var files = [...]struct{ path, sum string }{
	{"models/apis/ec2/2016-11-15/api-2.json", "fcb1f65d5e7e1bb95208d759badbe87a8892c96576e9d55d59150b81ae877c9c"},
	{"models/apis/ssm/2014-11-06/api-2.json", "603c456cefb1bcdeb1c1d6de85ec5e46ee5d65f8e9f7e51ebdb1870a5067dcce"},
	{"models/apis/sts/2011-06-15/api-2.json", "5b71e1c95cbb00429e1bc3abcf849d11457110f3dcf0f3df64132c5d0a62bac8"},
	{"models/apis/service-quotas/2019-06-24/api-2.json", "937bbb1a7f5e88fa0912b3f716e98d56fac3f55c9e4d97cf78dc6a7da3841eae"},
}

// loadOnce caches the models for all servers in a test binary, because reading them takes about 50 ms.
var loadOnce = sync.OnceValues(load)

// Load returns the models from the Go module cache. They are shared and must not be changed.
func Load() (*Models, error) { return loadOnce() }

func load() (*Models, error) {
	dir, err := moduleDir()
	if err != nil {
		return nil, err
	}
	m := &Models{EC2: new(Service), SSM: new(Service), STS: new(Service), Quotas: new(Service)}
	for i, into := range []*Service{m.EC2, m.SSM, m.STS, m.Quotas} {
		data, err := os.ReadFile(filepath.Join(dir, filepath.FromSlash(files[i].path)))
		if err != nil {
			return nil, fmt.Errorf("cannot read the API model: %w", err)
		}
		if sum := sha256.Sum256(data); hex.EncodeToString(sum[:]) != files[i].sum {
			return nil, fmt.Errorf("API model %s has changed", files[i].path)
		}
		if err := json.Unmarshal(data, into); err != nil {
			return nil, fmt.Errorf("cannot parse the API model %s: %w", files[i].path, err)
		}
	}
	return m, nil
}

// moduleDir finds the module in the module cache, downloading it if needed.
func moduleDir() (string, error) {
	for _, cache := range cacheDirs() {
		dir := filepath.Join(cache, filepath.FromSlash(modulePath)+"@"+moduleVersion)
		if _, err := os.Stat(dir); err == nil {
			return dir, nil
		} else if !errors.Is(err, fs.ErrNotExist) {
			return "", err
		}
	}
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Minute)
	defer cancel()
	out, err := exec.CommandContext(ctx, "go", "mod", "download", "-json", modulePath+"@"+moduleVersion).Output()
	if err != nil {
		return "", fmt.Errorf("cannot download %s: %w: %s", modulePath, err, out)
	}
	var module struct{ Dir string }
	if err := json.Unmarshal(out, &module); err != nil {
		return "", fmt.Errorf("cannot parse what go mod download says: %w", err)
	}
	return module.Dir, nil
}

func cacheDirs() []string {
	var dirs []string
	if dir := os.Getenv("GOMODCACHE"); dir != "" {
		dirs = append(dirs, dir)
	}
	for _, path := range filepath.SplitList(os.Getenv("GOPATH")) {
		dirs = append(dirs, filepath.Join(path, "pkg", "mod"))
	}
	if home, err := os.UserHomeDir(); err == nil {
		dirs = append(dirs, filepath.Join(home, "go", "pkg", "mod"))
	}
	return dirs
}
