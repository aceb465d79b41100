package host

import (
	"bufio"
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/coreos/go-systemd/v22/dbus"
	"golang.org/x/sys/unix"
)

const (
	privateSocket = "/run/systemd/private"
	// queryTimeout bounds each read and write of a unitQuery.
	queryTimeout = 5 * time.Second

	managerPath         = "/org/freedesktop/systemd1"
	interfacePrefix     = "org.freedesktop.systemd1."
	propertiesInterface = "org.freedesktop.DBus.Properties"
)

// property is a D-Bus property that fills a field of Unit (org.freedesktop.systemd1(5)).
type property struct {
	iface, name string
	set         func(u *Unit, value any)
}

var properties = []property{
	{"Unit", "UnitFileState", func(u *Unit, v any) { u.File, _ = v.(string) }},
	{"Service", "MainPID", func(u *Unit, v any) { pid, _ := v.(uint32); u.MainPID = int(pid) }},
	{"Service", "Type", func(u *Unit, v any) { u.Oneshot = v == "oneshot" }},
	{"Service", "RemainAfterExit", func(u *Unit, v any) { u.Remains = v == true }},
}

func propertiesOf(unit string) []property {
	if strings.HasSuffix(unit, ".service") {
		return properties
	}
	return properties[:1]
}

// unitQuery reads the state of several units over systemd's private socket. It sends all calls in one write and reads the
// replies in order, whereas the D-Bus library needs a round trip through the bus for each property. After any error the
// caller falls back to the library.
//
// Each query has its own connection, because systemd sends every signal to every private connection.
type unitQuery struct {
	conn    io.Closer
	replies *bufio.Reader
	names   []string
	// units holds the results read so far, and serial is the number of the last reply read.
	units  []Unit
	serial uint32
}

// queryUnit runs a query for one unit.
func queryUnit(name string) (Unit, error) {
	q, err := startQuery([]string{name})
	if err != nil {
		return Unit{}, err
	}
	defer q.conn.Close()
	return q.result(0)
}

// startQuery sends the calls without waiting for replies. The caller closes the query's connection.
func startQuery(names []string) (*unitQuery, error) {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	// A blocking socket stays out of the runtime's poller, which every reply would wake.
	conn, timeout := os.NewFile(uintptr(fd), privateSocket), unix.NsecToTimeval(queryTimeout.Nanoseconds())
	err = errors.Join(
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &timeout),
		unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_SNDTIMEO, &timeout),
		unix.Connect(fd, &unix.SockaddrUnix{Name: privateSocket}))
	if err == nil {
		_, err = conn.Write(encodeQuery(names))
	}
	if err != nil {
		return nil, errors.Join(err, conn.Close())
	}
	return &unitQuery{conn: conn, replies: bufio.NewReader(conn), names: names}, nil
}

// encodeQuery returns the authentication, followed for each unit by a call for its state and one for each property.
func encodeQuery(names []string) []byte {
	b := make([]byte, 0, len(names)<<10)
	b = append(b, "\x00AUTH EXTERNAL "+hex.EncodeToString([]byte(strconv.Itoa(os.Geteuid())))+"\r\nBEGIN\r\n"...)
	var serial uint32
	for _, name := range names {
		serial++
		b = appendCall(b, serial, managerPath, interfacePrefix+"Manager", "ListUnitsByNames", "as", name)
		object := managerPath + "/unit/" + dbus.PathBusEscape(name)
		for _, p := range propertiesOf(name) {
			serial++
			b = appendCall(b, serial, object, propertiesInterface, "Get", "ss", interfacePrefix+p.iface, p.name)
		}
	}
	return b
}

// result waits for the state of the i-th unit.
func (q *unitQuery) result(i int) (Unit, error) {
	if q.serial == 0 {
		if line, err := q.replies.ReadSlice('\n'); err != nil || !bytes.HasPrefix(line, []byte("OK ")) {
			return Unit{}, errors.Join(errReply, err)
		}
	}
	for len(q.units) <= i {
		u, err := q.readUnit(q.names[len(q.units)])
		if err != nil {
			return Unit{}, err
		}
		q.units = append(q.units, u)
	}
	return q.units[i], nil
}

func (q *unitQuery) readUnit(name string) (u Unit, err error) {
	q.serial++
	body, err := readReply(q.replies, q.serial)
	if err != nil {
		return u, err
	}
	// The reply is an array of structs; the first follows the array's padded length.
	var id, description string
	if err := decodeStrings(body, 8, &id, &description, &u.Load, &u.Active, &u.Sub); err != nil {
		return u, err
	}
	for _, p := range propertiesOf(name) {
		q.serial++
		if body, err = readReply(q.replies, q.serial); err != nil {
			return u, err
		}
		value, err := decodeVariant(body)
		if err != nil {
			return u, err
		}
		p.set(&u, value)
	}
	return u, nil
}
