package vsphere

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strings"

	"github.com/vmware/govmomi/vim25/methods"
	"github.com/vmware/govmomi/vim25/soap"
	"github.com/vmware/govmomi/vim25/types"

	"github.com/provisionr/provisionr/server/provider"
)

const (
	consoleFile = "console.log"
	// appendKey answers the question whether to replace that file, which would block every later power-on (VMware's article 1027096).
	appendKey = "answer.msg.serial.file.open"
	silent    = "(nothing on the serial port: the template's kernel needs console=ttyS0)\n"
)

// consoleChanges replace the template's serial ports with one that writes to a file. vSphere has no other console that is text.
func consoleChanges(m *machine) (changes []change) {
	for _, old := range ofType[*types.VirtualSerialPort](devicesOf(m.object)) {
		changes = append(changes, removed(old))
	}
	port := &types.VirtualSerialPort{YieldOnPoll: true}
	port.Key, port.Connectable = -1, &types.VirtualDeviceConnectInfo{StartConnected: true}
	port.Backing = &types.VirtualSerialPortFileBackingInfo{
		VirtualDeviceFileBackingInfo: types.VirtualDeviceFileBackingInfo{FileName: m.home() + "/" + consoleFile},
	}
	return append(changes, added(port))
}

// deleteConsole deletes the serial port's file. Destroying a virtual machine leaves the files that are not in its layout, and with them its
// directory (vmware/govmomi#332). A refusal is no reason to keep the machine.
func (p *Provider) deleteConsole(ctx context.Context, m *machine) error {
	s, err := p.site(ctx)
	if err != nil {
		return err
	}
	file := m.home() + "/" + consoleFile
	_, err = run(ctx, p, "delete "+file, methods.DeleteDatastoreFile_Task, &types.DeleteDatastoreFile_Task{
		This: *s.services.FileManager, Name: file, Datacenter: &s.datacenter.ref,
	})
	if faultOf(err) == nil {
		return err
	}
	if !is[*types.FileNotFound](err) {
		p.log.WarnContext(ctx, "the console's file stays on the datastore", "machine", m.id, "error", err)
	}
	return nil
}

// ReadConsole downloads the end of the serial port's file from the datastore.
func (p vmAPI) ReadConsole(ctx context.Context, m *machine) (string, error) {
	s, err := p.site(ctx)
	if err != nil {
		return "", err
	}
	hardware, err := p.read(ctx, "read the devices of "+m.name(), m.ref, "name", devicesPath)
	if err != nil {
		return "", err
	}
	ports := ofType[*types.VirtualSerialPort](devicesOf(hardware))
	if len(ports) == 0 {
		return "(the machine has no serial port yet)\n", nil
	}
	store, file, _ := strings.Cut(strings.TrimPrefix(fileOf(ports[0]), "["), "] ")
	// vSphere Web Services SDK Programming Guide, "HTTP Access to vSphere Server Files".
	u := *p.api.url
	u.Path, u.RawQuery = "/folder/"+file, url.Values{"dcPath": {s.datacenterPath}, "dsName": {store}}.Encode()
	var end tail
	err = p.api.do(ctx, "read the console of "+m.name(), func(s *session) error {
		response, err := s.DownloadRequest(ctx, &u, &soap.Download{
			Method: http.MethodGet, Headers: map[string]string{"Range": fmt.Sprintf("bytes=-%d", provider.ConsoleLimit)},
		})
		if err != nil {
			return err
		}
		defer response.Body.Close()
		switch response.StatusCode {
		case http.StatusOK, http.StatusPartialContent:
			_, err = io.Copy(&end, response.Body)
		case http.StatusNotFound, http.StatusRequestedRangeNotSatisfiable:
		case http.StatusUnauthorized, http.StatusForbidden:
			err = reported{types.LocalizedMethodFault{Fault: &types.NoPermission{PrivilegeId: "Datastore.FileManagement"}}}
		default:
			err = errors.New(response.Status)
		}
		return err
	})
	if err == nil && len(end) == 0 {
		return silent, nil
	}
	return string(end), err
}

// tail keeps the end of what is written to it, in case a server ignores the range.
type tail []byte

func (t *tail) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-provider.ConsoleLimit):]
	return len(b), nil
}
