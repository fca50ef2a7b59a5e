// The franz-go client of one zone. zone_load.py describes its arguments and output.
package main

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

const topic = "events"

var (
	out     = bufio.NewWriterSize(os.Stdout, 1<<20)
	outLock sync.Mutex
)

func report(flush bool, words ...any) {
	outLock.Lock()
	defer outLock.Unlock()
	fmt.Fprintln(out, words...)
	if flush {
		out.Flush()
	}
}

func must[T any](value T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return value
}

func main() {
	args := os.Args[1:]
	options := []kgo.Opt{kgo.SeedBrokers(strings.Split(args[0], ",")...), kgo.ClientID(args[1])}
	partitions := map[int32]kgo.Offset{int32(must(strconv.Atoi(args[3]))): kgo.NewOffset().AtStart()}
	options = append(options, kgo.Rack(args[2]),
		kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{topic: partitions}),
		// The values are zeros, and the other clients do not compress by default.
		kgo.ProducerBatchCompression(kgo.NoCompression()))
	if args[6] == "tuned" {
		options = append(options, kgo.ProducerLinger(100*time.Millisecond))
	}
	client := must(kgo.NewClient(options...))
	go produce(client, must(strconv.ParseFloat(args[4], 64)), make([]byte, must(strconv.Atoi(args[5]))))
	for {
		report(true, "read", client.PollFetches(context.Background()).NumRecords())
	}
}

func produce(client *kgo.Client, rate float64, value []byte) {
	stop, cancel := context.WithCancel(context.Background())
	go func() {
		io.Copy(io.Discard, os.Stdin)
		cancel()
	}()
	start := time.Now()
	for number := 0; stop.Err() == nil; number++ {
		due := start.Add(time.Duration(float64(number) / rate * float64(time.Second)))
		time.Sleep(time.Until(due))
		record := &kgo.Record{Topic: topic, Key: []byte(strconv.Itoa(number)), Value: value}
		client.Produce(context.Background(), record, func(_ *kgo.Record, err error) {
			if err != nil {
				report(false, "failed", err)
			} else {
				report(false, "acked", time.Now().UnixMilli(), time.Since(due).Milliseconds())
			}
		})
	}
	client.Flush(context.Background())
	report(true, "flushed")
}
