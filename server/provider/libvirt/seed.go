package main

import (
	"bytes"
	"errors"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"os"

	"github.com/diskfs/go-diskfs/backend/file"
	"github.com/diskfs/go-diskfs/filesystem/fat12"

	"github.com/provisionr/provisionr/cloudinit"
	"github.com/provisionr/provisionr/server/provider"
)

// seedSize is twice the limit of user-data.
const seedSize = 2 * userDataLimit

// makeSeed returns the disk that cloud-init's NoCloud source looks for: a FAT file system with the label CIDATA. It is made in memory,
// because it holds the machine's token.
func makeSeed(launch provider.LaunchRequest, mac net.HardwareAddr) (*io.SectionReader, error) {
	r := launch.Request
	address, err := netip.ParseAddr(r.GetAddress())
	if err != nil {
		return nil, errors.New("it has no address: set managed on its Network")
	}
	network := cloudinit.Network{HardwareAddress: mac, Address: netip.PrefixFrom(address, int(r.GetPrefixLength()))}
	if network.Gateway, err = netip.ParseAddr(r.GetGateway()); err != nil {
		return nil, err
	}
	for _, text := range r.GetDnsServers() {
		server, err := netip.ParseAddr(text)
		if err != nil {
			return nil, err
		}
		network.Nameservers = append(network.Nameservers, server)
	}
	config, errConfig := cloudinit.NetworkConfig(network)
	meta, errMeta := cloudinit.MetaData(r.GetMachineId(), r.GetFqdn())
	disk := newMemoryFile(seedSize)
	fat, err := fat12.Create(file.New(disk, false), seedSize, 0, 0, "CIDATA", true)
	if err := errors.Join(errConfig, errMeta, err); err != nil {
		return nil, err
	}
	write := func(name string, content []byte) error {
		f, err := fat.OpenFile(name, os.O_CREATE|os.O_RDWR)
		if err == nil {
			_, err = f.Write(content)
		}
		return err
	}
	err = errors.Join(write("/meta-data", meta), write("/network-config", config), write("/user-data", launch.UserData))
	return io.NewSectionReader(disk, 0, seedSize), err
}

// memoryFile is an in-memory file of a fixed size.
type memoryFile struct {
	*bytes.Reader
	content []byte
}

func newMemoryFile(size int) memoryFile {
	content := make([]byte, size)
	return memoryFile{bytes.NewReader(content), content}
}

func (f memoryFile) WriteAt(p []byte, offset int64) (int, error) {
	if offset+int64(len(p)) > f.Size() {
		return 0, io.ErrShortWrite
	}
	return copy(f.content[offset:], p), nil
}

func (memoryFile) Stat() (fs.FileInfo, error) { return nil, errors.ErrUnsupported }
func (memoryFile) Close() error               { return nil }
