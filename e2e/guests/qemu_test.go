//go:build machine

package guests

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"
)

// An emulator is one QEMU process, from power-on to power-off. It runs a guest, the virtual machine behind an instance of a fake cloud,
// and hot-plugs disks as the cloud's API attaches and detaches them.
type emulator struct {
	guest   *guest
	links   []*link
	plugged map[string]*pluggedDisk

	process *os.Process
	exited  chan struct{}
	// failure is set before exited is closed.
	failure error
	monitor net.Conn
	replies *json.Decoder
}

type pluggedDisk struct {
	disk
	path string
}

// name is QEMU's ID of the device and of its drive.
func (p *pluggedDisk) name() string   { return filepath.Base(p.path) }
func (p *pluggedDisk) device() string { return p.Device + ",id=" + p.name() + ",drive=" + p.name() }
func (p *pluggedDisk) drive() string {
	return "if=none,format=qcow2,cache=unsafe,discard=unmap,detect-zeroes=unmap,id=" + p.name() + ",file=" + p.path
}

func (q *emulator) start(i instance) error {
	g := q.guest
	devices, err := q.prepareDevices(i)
	if err != nil {
		return err
	}
	image := g.cloud.image
	// The guest is always emulated, because some hosts have a /dev/kvm that runs no kernel.
	cmd := exec.Command("qemu-system-x86_64", append([]string{
		"-name", g.dir, "-nodefaults", "-display", "none", "-machine", "pc,vmport=off,smm=off", "-accel", "tcg", "-m", "1024",
		"-kernel", image.Kernel, "-initrd", image.Initrd, "-append", image.Arguments, "-qmp", "unix:monitor,server=on,wait=off",
		"-chardev", "file,id=console,append=on,path=console", "-serial", "chardev:console", "-serial", "unix:shell,server=on,wait=off",
		"-device", "virtio-rng-pci,addr=1f", "-no-reboot",
	}, devices...)...)
	var stderr bytes.Buffer
	cmd.Dir, cmd.Env, cmd.Stderr = g.dir, append(os.Environ(), g.cloud.QEMUEnv...), &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if err := cmd.Start(); err != nil {
		return err
	}
	// Batch scheduling keeps QEMU's timer thread from interrupting its processor. It only saves time, so it may fail.
	_, _ = runProgram("chrt", "--all-tasks", "--batch", "--pid", "0", fmt.Sprint(cmd.Process.Pid))
	g.record("power on: %s", strings.Join(devices, " "))
	g.setLinks(q.links)
	q.process, q.exited = cmd.Process, make(chan struct{})
	go func() {
		if err := cmd.Wait(); err != nil {
			q.failure = fmt.Errorf("%s: %w\n%s", cmd, err, &stderr)
		}
		g.record("power off")
		close(q.exited)
	}()
	return nil
}

// prepareDevices opens the links, takes the disks, and returns QEMU's arguments for the instance's hardware.
func (q *emulator) prepareDevices(i instance) (args []string, err error) {
	if i.Hardware != nil {
		if args, err = i.Hardware(q.guest.dir); err != nil {
			return nil, err
		}
	}
	for _, c := range i.Cards {
		l, err := q.guest.openLink(c)
		if err != nil {
			return nil, err
		}
		q.links = append(q.links, l)
		args = append(args, "-netdev", "tap,script=no,downscript=no,id="+l.name+",ifname="+l.name,
			"-device", l.Model+",romfile=,netdev="+l.name+",mac="+l.MAC)
	}
	for n, d := range i.Disks {
		p, err := q.takeDisk(d, n == 0)
		if err != nil {
			return nil, err
		}
		args = append(args, "-drive", p.drive(), "-device", p.device())
	}
	return args, nil
}

func (q *emulator) takeDisk(d disk, root bool) (p *pluggedDisk, err error) {
	p = &pluggedDisk{disk: d}
	pollUntil(2*shutdownLimit, func() bool {
		p.path, err = q.guest.cloud.disks.take(q.guest, d, root)
		return !errors.Is(err, errDiskBusy)
	})
	if err != nil {
		return nil, fmt.Errorf("cannot attach %s: %w", d.ID, err)
	}
	q.plugged[d.ID] = p
	return p, nil
}

// syncDisks detaches, attaches and grows disks so that the running guest's disks match wanted.
func (q *emulator) syncDisks(wanted []disk) (err error) {
	for id, p := range q.plugged {
		if !slices.ContainsFunc(wanted, func(d disk) bool { return d.ID == id }) {
			err = errors.Join(err, q.detachDisk(p))
		}
	}
	for _, d := range wanted {
		if p := q.plugged[d.ID]; p == nil {
			err = errors.Join(err, q.attachDisk(d))
		} else if d.GiB > p.GiB {
			p.GiB = d.GiB
			err = errors.Join(err, q.runMonitorCommand(fmt.Sprintf("block_resize %s %dG", p.name(), d.GiB)))
		}
	}
	return err
}

func (q *emulator) attachDisk(d disk) error {
	p, err := q.takeDisk(d, false)
	if err != nil {
		return err
	}
	return errors.Join(q.runMonitorCommand(fmt.Sprintf("drive_add 0 %q", p.drive())), q.runMonitorCommand(fmt.Sprintf("device_add %q", p.device())))
}

// detachDisk requests the hot-unplug of a disk, and releases the disk's file if the guest has completed it. Until then, syncDisks keeps
// calling it.
func (q *emulator) detachDisk(p *pluggedDisk) error {
	// The answer does not matter: QEMU refuses while the last request is pending, and once the device is gone.
	if _, err := q.monitorOutput("device_del " + p.name()); err != nil {
		return err
	}
	drives, err := q.monitorOutput("info block")
	if err == nil && !strings.Contains(drives, p.path+" ") {
		q.guest.record("%s is pulled out", p.ID)
		delete(q.plugged, p.ID)
		q.guest.cloud.disks.release(p.ID)
	}
	return err
}

// runMonitorCommand runs a command of QEMU's monitor that must succeed.
func (q *emulator) runMonitorCommand(command string) error {
	q.guest.record("%s", command)
	answer, err := q.monitorOutput(command)
	if err == nil && answer != "" && answer != "OK" {
		return fmt.Errorf("%s: %s", command, answer)
	}
	return err
}

// monitorOutput runs a command in QEMU's human monitor (HMP), which takes devices in the same syntax as the command line, and returns its output.
func (q *emulator) monitorOutput(command string) (answer string, err error) {
	if q.monitor == nil {
		pollUntil(time.Minute, func() bool {
			q.monitor, err = net.Dial("unix", filepath.Join(q.guest.dir, "monitor"))
			return err == nil || q.hasExited()
		})
		if err != nil {
			return "", err
		}
		q.replies = json.NewDecoder(q.monitor)
		fmt.Fprintln(q.monitor, `{"execute": "qmp_capabilities"}`)
	}
	fmt.Fprintf(q.monitor, `{"execute": "human-monitor-command", "arguments": {"command-line": %q}}`+"\n", command)
	for {
		var reply struct{ Return, Error any }
		if err := q.replies.Decode(&reply); err != nil {
			return "", fmt.Errorf("%s: %w", command, err)
		}
		if reply.Error != nil {
			return "", fmt.Errorf("%s: %v", command, reply.Error)
		}
		if text, ok := reply.Return.(string); ok { // The greeting and events have no text.
			return strings.TrimSpace(text), nil
		}
	}
}

func (q *emulator) hasExited() bool {
	select {
	case <-q.exited:
		return true
	default:
		return false
	}
}

// close cuts the power, and gives back the links and disks.
func (q *emulator) close() {
	if q.process != nil {
		_ = q.process.Signal(syscall.SIGTERM) // It may have exited.
		<-q.exited
	}
	if q.monitor != nil {
		q.monitor.Close()
	}
	q.guest.setLinks(nil)
	for _, l := range q.links {
		l.close()
	}
	for id := range q.plugged {
		q.guest.cloud.disks.release(id)
	}
}
