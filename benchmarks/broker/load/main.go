// A load generator with many connections, each with one small Produce request in flight.
// Requests are encoded without a client library, and reused unless -stamped is set.
//
//	load -address HOST:PORT -topic T -connections N -seconds S          send as fast as possible
//	load -address HOST:PORT -topic T -connections N -seconds S -rate R  send R requests/s per connection
//	load … -rate R -stamped                                             start each value with its send time
//	load -address HOST:PORT -topic T -first                             retry until one record is acknowledged
//	load -answer PORT                                                   run a stub server
//
// The stub server acknowledges every request, which shows the generator's own maximum rate.
// Connections are spread evenly over comma-separated addresses. If the environment variable
// AUTHORITY is the path of a CA certificate, connections use TLS.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"hash/crc32"
	"io"
	"net"
	"os"
	"sort"
	"strings"
	"sync"
	"syscall"
	"time"
)

var recordBytes = 100

const (
	retryBackoff   = 2 * time.Millisecond
	startupTimeout = 60 * time.Second
	requestTimeout = 30 * time.Second
	frameBytesMax  = 1 << 20
	timestampBytes = 8
)

func main() {
	address := flag.String("address", "127.0.0.1:9092", "comma-separated broker addresses")
	topic := flag.String("topic", "load", "an existing topic")
	partitions := flag.Int("partitions", 4, "number of partitions in the topic")
	connections := flag.Int("connections", 50, "number of connections")
	seconds := flag.Float64("seconds", 5, "duration of the run")
	rate := flag.Float64("rate", 0, "requests per second on each connection; 0 means unlimited")
	stamped := flag.Bool("stamped", false, "start each value with its send time in Unix nanoseconds, big-endian")
	bytes := flag.Int("bytes", recordBytes, "value size of the record in each request")
	first := flag.Bool("first", false, "create the topic, and exit after the first acknowledged record")
	stubPort := flag.Int("answer", 0, "run a stub server on this port")
	flag.Parse()
	recordBytes = max(*bytes, timestampBytes)
	switch {
	case *stubPort != 0:
		serve(*stubPort)
	case *first:
		firstRecord(*address, *topic)
	default:
		run(strings.Split(*address, ","), *topic, *partitions, *connections, *seconds, *rate, *stamped)
	}
}

// Frames ---------------------------------------------------------------------------------------

func putString(out []byte, text string) []byte {
	return append(binary.BigEndian.AppendUint16(out, uint16(len(text))), text...)
}

func header(key, version uint16) []byte {
	out := make([]byte, 4, 512)
	out = binary.BigEndian.AppendUint16(out, key)
	out = binary.BigEndian.AppendUint16(out, version)
	out = binary.BigEndian.AppendUint32(out, 7)
	return putString(out, "load")
}

func withSize(frame []byte) []byte {
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-4))
	return frame
}

// batch encodes a record batch with one record that has no key and no headers.
func batch() []byte {
	sent := time.Now()
	now := uint64(sent.UnixMilli())
	record := []byte{0, 0, 0, 1} // attributes, timestamp delta, offset delta, no key
	record = binary.AppendVarint(record, int64(recordBytes))
	record = binary.BigEndian.AppendUint64(record, uint64(sent.UnixNano()))
	for position := timestampBytes; position < recordBytes; position++ {
		record = append(record, byte(position*37))
	}
	record = append(record, 0)
	body := []byte{0, 0, 0, 0, 0, 0} // attributes, last offset delta
	body = binary.BigEndian.AppendUint64(body, now)
	body = binary.BigEndian.AppendUint64(body, now)
	body = binary.BigEndian.AppendUint64(body, ^uint64(0)) // no producer id, epoch, sequence
	body = binary.BigEndian.AppendUint16(body, ^uint16(0))
	body = binary.BigEndian.AppendUint32(body, ^uint32(0))
	body = binary.BigEndian.AppendUint32(body, 1)
	body = binary.AppendVarint(body, int64(len(record)))
	body = append(body, record...)
	out := make([]byte, 8, 256) // base offset
	out = binary.BigEndian.AppendUint32(out, uint32(len(body)+9))
	out = binary.BigEndian.AppendUint32(out, 0) // leader epoch
	out = append(out, 2)
	out = binary.BigEndian.AppendUint32(out, crc32.Checksum(body, crc32.MakeTable(crc32.Castagnoli)))
	return append(out, body...)
}

// produce encodes a Produce v9 request for one partition, with acks=all.
func produce(topic string, partition int) []byte {
	records := batch()
	out := append(header(0, 9), 0, 0) // no tagged fields, no transactional id
	out = binary.BigEndian.AppendUint16(out, ^uint16(0))
	out = binary.BigEndian.AppendUint32(out, 30000)
	out = append(out, 2) // compact arrays and strings store their length plus one
	out = binary.AppendUvarint(out, uint64(len(topic)+1))
	out = append(append(out, topic...), 2)
	out = binary.BigEndian.AppendUint32(out, uint32(partition))
	out = binary.AppendUvarint(out, uint64(len(records)+1))
	return withSize(append(append(out, records...), 0, 0, 0))
}

// metadata encodes a Metadata v4 request for one topic, with automatic topic creation.
func metadata(topic string) []byte {
	out := header(3, 4)
	out = binary.BigEndian.AppendUint32(out, 1)
	return withSize(append(putString(out, topic), 1))
}

func readFrame(conn net.Conn, buffer []byte) ([]byte, error) {
	if _, err := io.ReadFull(conn, buffer[:4]); err != nil {
		return nil, err
	}
	size := binary.BigEndian.Uint32(buffer)
	if size > uint32(len(buffer)) {
		return nil, fmt.Errorf("a response of %d bytes exceeds the buffer", size)
	}
	_, err := io.ReadFull(conn, buffer[:size])
	return buffer[:size], err
}

// errorCode returns the partition's error code from a Produce response.
// The topic name must be shorter than 127 bytes.
func errorCode(response []byte) int16 {
	nameBytes := int(response[6]) - 1
	return int16(binary.BigEndian.Uint16(response[7+nameBytes+1+4:]))
}

// Load generation ------------------------------------------------------------------------------

func dial(address string) net.Conn {
	deadline := time.Now().Add(startupTimeout)
	for {
		conn, err := connect(address)
		if err == nil {
			return conn
		}
		if time.Now().After(deadline) {
			fail(err)
		}
		time.Sleep(retryBackoff)
	}
}

func connect(address string) (net.Conn, error) {
	file := os.Getenv("AUTHORITY")
	if file == "" {
		return net.Dial("tcp", address)
	}
	certificate, err := os.ReadFile(file)
	if err != nil {
		fail(err)
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(certificate)
	return tls.Dial("tcp", address, &tls.Config{RootCAs: roots})
}

func roundTrip(conn net.Conn, request, buffer []byte) ([]byte, error) {
	conn.SetDeadline(time.Now().Add(requestTimeout))
	if _, err := conn.Write(request); err != nil {
		return nil, err
	}
	return readFrame(conn, buffer)
}

func worker(conn net.Conn, request func() []byte, start time.Time, seconds float64, interval time.Duration) ([]time.Duration, error) {
	buffer := make([]byte, 4096)
	var latencies []time.Duration
	end := start.Add(time.Duration(seconds * float64(time.Second)))
	for due := start; due.Before(end); {
		time.Sleep(time.Until(due))
		response, err := roundTrip(conn, request(), buffer)
		if err != nil {
			return latencies, err
		}
		if code := errorCode(response); code != 0 {
			return latencies, fmt.Errorf("error code %d", code)
		}
		now := time.Now()
		latencies = append(latencies, now.Sub(due))
		if interval > 0 {
			due = due.Add(interval)
		} else {
			due = now
		}
	}
	return latencies, nil
}

func run(addresses []string, topic string, partitions, connections int, seconds, rate float64, stamped bool) {
	var interval time.Duration
	if rate > 0 {
		interval = time.Duration(float64(time.Second) / rate)
	}
	conns := make([]net.Conn, connections)
	for number := range conns {
		conns[number] = dial(addresses[number%len(addresses)])
	}
	latenciesByConn := make([][]time.Duration, connections)
	failures := make([]error, connections)
	var workers sync.WaitGroup
	start := time.Now()
	for number := range conns {
		workers.Add(1)
		go func(number int) {
			defer workers.Done()
			// Stagger rate-limited connections, so that they do not all send at the same moment.
			begin := start.Add(interval * time.Duration(number) / time.Duration(connections))
			encoded := produce(topic, number%partitions)
			request := func() []byte {
				if stamped {
					return produce(topic, number%partitions)
				}
				return encoded
			}
			latenciesByConn[number], failures[number] = worker(conns[number], request, begin, seconds, interval)
		}(number)
	}
	workers.Wait()
	report(latenciesByConn, failures, time.Since(start).Seconds())
}

func report(latenciesByConn [][]time.Duration, failures []error, seconds float64) {
	var latencies []time.Duration
	for number := range latenciesByConn {
		latencies = append(latencies, latenciesByConn[number]...)
		if failures[number] != nil {
			fail(failures[number])
		}
	}
	sort.Slice(latencies, func(i, j int) bool { return latencies[i] < latencies[j] })
	milliseconds := func(quantile float64) float64 {
		return float64(latencies[int(quantile*float64(len(latencies)-1))].Microseconds()) / 1000
	}
	json.NewEncoder(os.Stdout).Encode(map[string]float64{
		"requests_per_s": float64(len(latencies)) / seconds,
		"p50_ms":         milliseconds(0.5),
		"p99_ms":         milliseconds(0.99),
		"own_cpu_s":      cpuSeconds(),
		"seconds":        seconds,
	})
}

func cpuSeconds() float64 {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		fail(err)
	}
	return float64(usage.Utime.Nano()+usage.Stime.Nano()) / 1e9
}

func firstRecord(address, topic string) {
	buffer := make([]byte, frameBytesMax)
	for deadline := time.Now().Add(startupTimeout); time.Now().Before(deadline); {
		conn := dial(address)
		for {
			if _, err := roundTrip(conn, metadata(topic), buffer); err != nil {
				break
			}
			response, err := roundTrip(conn, produce(topic, 0), buffer)
			if err != nil {
				break
			}
			if errorCode(response) == 0 {
				return
			}
			time.Sleep(retryBackoff)
		}
		conn.Close()
	}
	fail(fmt.Errorf("no acknowledged record within %s", startupTimeout))
}

// Stub server ----------------------------------------------------------------------------------

func serve(port int) {
	listener, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		fail(err)
	}
	for {
		conn, err := listener.Accept()
		if err != nil {
			fail(err)
		}
		go acknowledgeAll(conn)
	}
}

func acknowledgeAll(conn net.Conn) {
	defer conn.Close()
	buffer := make([]byte, 4096)
	// After the size and the correlation id: no tags, one unnamed topic, one partition, no error.
	response := make([]byte, 4+4+1+1+1+1+4+2+8+8+8+1+1+1+1+4+1)
	response[9], response[10], response[11] = 2, 1, 2
	withSize(response)
	for {
		if _, err := readFrame(conn, buffer); err != nil {
			return
		}
		if _, err := conn.Write(response); err != nil {
			return
		}
	}
}

func fail(err error) {
	fmt.Fprintln(os.Stderr, err)
	os.Exit(1)
}
