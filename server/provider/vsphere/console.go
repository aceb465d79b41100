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
	// appendKey is the extraConfig key that answers vSphere's prompt to replace or append to consoleFile. Unanswered, the prompt would
	// block every power-on after the first (VMware's article 1027096).
	appendKey        = "answer.msg.serial.file.open"
	emptyConsoleHint = "(nothing on the serial port: the template's kernel needs console=ttyS0)\n"
)

// consoleChanges returns the changes that replace the template's serial ports with a port that writes to a file. vSphere has no other
// text console.
func consoleChanges(m *machine) (changes []deviceChange) {
	for _, old := range ofType[*types.VirtualSerialPort](devicesOf(m.object)) {
		changes = append(changes, removeDevice(old))
	}
	port := &types.VirtualSerialPort{YieldOnPoll: true}
	port.Key = -1
	port.Connectable = &types.VirtualDeviceConnectInfo{StartConnected: true}
	port.Backing = &types.VirtualSerialPortFileBackingInfo{
		VirtualDeviceFileBackingInfo: types.VirtualDeviceFileBackingInfo{FileName: m.home() + "/" + consoleFile},
	}
	return append(changes, addDevice(port))
}

// deleteConsole deletes the serial port's file. Otherwise the file and the VM's directory would remain, because destroying a VM deletes
// only the files in its layout (vmware/govmomi#332). A fault from vCenter is only logged, so that it does not block the VM's deletion.
func (p *Provider) deleteConsole(ctx context.Context, m *machine) error {
	s, err := p.cachedInventory(ctx)
	if err != nil {
		return err
	}
	file := m.home() + "/" + consoleFile
	_, err = runTask(ctx, p, "delete "+file, methods.DeleteDatastoreFile_Task, &types.DeleteDatastoreFile_Task{
		This: *s.services.FileManager, Name: file, Datacenter: &s.datacenter.ref,
	})
	if faultOf(err) == nil {
		return err
	}
	if !hasFault[*types.FileNotFound](err) {
		p.log.WarnContext(ctx, "the console's file stays on the datastore", "machine", m.id, "error", err)
	}
	return nil
}

// ReadConsole downloads the end of the serial port's file from the datastore.
func (p vmAPI) ReadConsole(ctx context.Context, m *machine) (string, error) {
	s, err := p.cachedInventory(ctx)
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
	u.Path = "/folder/" + file
	u.RawQuery = url.Values{"dcPath": {s.datacenterPath}, "dsName": {store}}.Encode()
	var end tailBuffer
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
			err = reportedFault{types.LocalizedMethodFault{Fault: &types.NoPermission{PrivilegeId: "Datastore.FileManagement"}}}
		default:
			err = errors.New(response.Status)
		}
		return err
	})
	if err == nil && len(end) == 0 {
		return emptyConsoleHint, nil
	}
	return string(end), err
}

// tailBuffer keeps the last provider.ConsoleLimit bytes written to it, in case the server ignores the Range header.
type tailBuffer []byte

func (t *tailBuffer) Write(b []byte) (int, error) {
	*t = append(*t, b...)
	*t = (*t)[max(0, len(*t)-provider.ConsoleLimit):]
	return len(b), nil
}
