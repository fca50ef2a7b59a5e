// franz-go applications: correct ones, and ones with common mistakes.
// Arguments: the application and the broker.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

var applications = map[string]func(context.Context, string) error{
	"commitsAfterProcessing":      commitsAfterProcessing,
	"exactlyOnce":                 exactlyOnce,
	"doesNotWaitForItsGoroutines": doesNotWaitForItsGoroutines,
	"ignoresFailedDeliveries":     ignoresFailedDeliveries,
	"skipsWhatFails":              skipsWhatFails,
	"commitsWhateverIsDone":       commitsWhateverIsDone,
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := applications[os.Args[1]](ctx, os.Args[2]); err != nil && ctx.Err() == nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

type order struct {
	ID int `json:"order_id"`
}

var (
	attempted   = map[int]bool{}
	attemptedMu sync.Mutex
)

// invoice simulates a price lookup that fails on the first attempt for some orders.
func invoice(input *kgo.Record) (*kgo.Record, error) {
	var parsed order
	if err := json.Unmarshal(input.Value, &parsed); err != nil {
		return nil, err
	}
	attemptedMu.Lock()
	isFirst := !attempted[parsed.ID]
	attempted[parsed.ID] = true
	attemptedMu.Unlock()
	if isFirst && parsed.ID%8 == 5 {
		return nil, errors.New("no price yet")
	}
	value := fmt.Sprintf(`{"order_id": %d, "total": %d}`, parsed.ID, 10*parsed.ID)
	return &kgo.Record{Topic: "invoices", Key: input.Key, Value: []byte(value)}, nil
}

// invoiceWithRetries retries the price lookup until it succeeds.
func invoiceWithRetries(input *kgo.Record) *kgo.Record {
	for {
		if output, err := invoice(input); err == nil {
			return output
		}
		time.Sleep(20 * time.Millisecond)
	}
}

func options(servers string, extra ...kgo.Opt) []kgo.Opt {
	return append([]kgo.Opt{
		kgo.SeedBrokers(servers), kgo.ConsumerGroup("billing"), kgo.ConsumeTopics("orders"),
		kgo.ConsumeResetOffset(kgo.NewOffset().AtStart()), kgo.DisableAutoCommit(),
		kgo.FetchMaxWait(100 * time.Millisecond), kgo.HeartbeatInterval(200 * time.Millisecond),
		kgo.MetadataMinAge(100 * time.Millisecond),
	}, extra...)
}

// eachRecord calls `handle` for each order until the context is canceled.
func eachRecord(ctx context.Context, servers string, handle func(*kgo.Client, *kgo.Record) error, extra ...kgo.Opt) error {
	client, err := kgo.NewClient(options(servers, extra...)...)
	if err != nil {
		return err
	}
	defer client.Close()
	for ctx.Err() == nil {
		for _, record := range client.PollFetches(ctx).Records() {
			if err := handle(client, record); err != nil {
				return err
			}
		}
	}
	return nil
}

// Correct: at-least-once processing.
func commitsAfterProcessing(ctx context.Context, servers string) error {
	return eachRecord(ctx, servers, func(client *kgo.Client, record *kgo.Record) error {
		if err := client.ProduceSync(context.Background(), invoiceWithRetries(record)).FirstErr(); err != nil {
			return err
		}
		// If the commit fails after a rebalance, the new owner reads the record again.
		_ = client.CommitRecords(context.Background(), record)
		return nil
	})
}

// Correct: the invoices and the offsets are in one transaction.
func exactlyOnce(ctx context.Context, servers string) error {
	session, err := kgo.NewGroupTransactSession(options(servers,
		kgo.TransactionalID("billing"), kgo.FetchIsolationLevel(kgo.ReadCommitted()),
		kgo.RequireStableFetchOffsets())...)
	if err != nil {
		return err
	}
	defer session.Close()
	for ctx.Err() == nil {
		records := session.PollFetches(ctx).Records()
		if len(records) == 0 {
			continue
		}
		if err := session.Begin(); err != nil {
			return err
		}
		promise := kgo.AbortingFirstErrPromise(session.Client())
		for _, record := range records {
			session.Produce(context.Background(), invoiceWithRetries(record), promise.Promise())
		}
		if _, err := session.End(context.Background(), promise.Err() == nil); err != nil {
			return err
		}
	}
	return nil
}

// Mistake: the offsets are committed before the goroutines have produced the invoices.
func doesNotWaitForItsGoroutines(ctx context.Context, servers string) error {
	return eachRecord(ctx, servers, func(client *kgo.Client, record *kgo.Record) error {
		go client.ProduceSync(context.Background(), invoiceWithRetries(record))
		return client.CommitRecords(context.Background(), record)
	})
}

// Mistake: delivery errors are ignored.
func ignoresFailedDeliveries(ctx context.Context, servers string) error {
	return eachRecord(ctx, servers, func(client *kgo.Client, record *kgo.Record) error {
		client.Produce(context.Background(), invoiceWithRetries(record), nil)
		_ = client.Flush(context.Background())
		_ = client.CommitRecords(context.Background(), record)
		return nil
	}, kgo.DisableIdempotentWrite(), kgo.RecordRetries(0))
}

// Mistake: an order is logged and skipped if its price lookup fails.
func skipsWhatFails(ctx context.Context, servers string) error {
	return eachRecord(ctx, servers, func(client *kgo.Client, record *kgo.Record) error {
		output, err := invoice(record)
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
		} else if err := client.ProduceSync(context.Background(), output).FirstErr(); err != nil {
			return err
		}
		_ = client.CommitRecords(context.Background(), record)
		return nil
	})
}

// Mistake: each worker commits its own record, past records that are still in progress.
func commitsWhateverIsDone(ctx context.Context, servers string) error {
	records := make(chan func())
	defer close(records)
	for range 4 {
		go func() {
			for work := range records {
				work()
			}
		}()
	}
	return eachRecord(ctx, servers, func(client *kgo.Client, record *kgo.Record) error {
		records <- func() {
			client.ProduceSync(context.Background(), invoiceWithRetries(record))
			_ = client.CommitRecords(context.Background(), record)
		}
		return nil
	})
}
