// The workers of the audit: members of a share group, through franz-go. Each prints a line of JSON when it
// has received jobs, before it acknowledges them, and when that is confirmed. See ../audit.py.
//
//	worker BOOTSTRAP QUEUE WORKERS
package main

import (
	"context"
	"encoding/json"
	"log"
	"os"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"golang.org/x/sys/unix"
)

const (
	pollRecords = 20
	// How long the jobs of a poll are held.
	workTime = 50 * time.Millisecond
)

var ctx = context.Background()

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

// Seconds on the clock that all processes share.
func now() float64 {
	var it unix.Timespec
	check(unix.ClockGettime(unix.CLOCK_MONOTONIC, &it))
	return float64(it.Nano()) / 1e9
}

// One job in a hundred is poison. A quarter of those is rejected, the others are always released.
func answer(job int) kgo.AckStatus {
	switch {
	case job%400 == 0:
		return kgo.AckReject
	case job%100 == 0:
		return kgo.AckRelease
	}
	return kgo.AckAccept
}

// A ShareFetch request. A poll may return what was fetched before it began, so the audit goes by requests.
type fetch struct {
	broker int32
	// When the previous response arrived. The request was sent later.
	began float64
}

type worker struct {
	number int
	// The client has one fetch at a time, so buffered records are those of the last.
	last, next atomic.Pointer[fetch]
	// By partition: whether all acknowledgements since the last poll have succeeded.
	confirmed sync.Map
}

func (w *worker) OnBrokerRead(broker kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, err error) {
	if key == kmsg.ShareFetch.Int16() && err == nil {
		w.last.Store(&fetch{broker.NodeID, w.next.Swap(&fetch{began: now()}).began})
	}
}

func (w *worker) OnFetchRecordBuffered(record *kgo.Record) {
	record.Context = context.WithValue(record.Context, w, w.last.Load())
}

func (w *worker) onAcknowledged(_ *kgo.Client, results kgo.ShareAckResults) {
	for _, it := range results {
		if it.Err == nil {
			w.confirmed.LoadOrStore(it.Partition, true)
		} else {
			w.confirmed.Store(it.Partition, false)
			log.Printf("worker %d at %.3f: acknowledging in partition %d: %v", w.number, now(), it.Partition, it.Err)
		}
	}
}

// One write, so that lines do not mix.
func (w *worker) print(event string, details ...any) {
	check(json.NewEncoder(os.Stdout).Encode(append([]any{event, w.number, now()}, details...)))
}

func (w *worker) run(bootstrap, queue string) {
	w.next.Store(&fetch{began: now()})
	client, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(bootstrap, ",")...), kgo.ConsumeTopics(queue),
		kgo.ShareGroup(queue), kgo.ShareMaxRecords(pollRecords), kgo.ShareMaxRecordsStrict(),
		kgo.FetchMaxWait(200*time.Millisecond), kgo.MetadataMinAge(250*time.Millisecond),
		kgo.ShareAckCallback(w.onAcknowledged), kgo.WithHooks(w))
	check(err)
	for {
		fetches := client.PollFetches(ctx)
		fetches.EachError(func(_ string, partition int32, err error) {
			log.Printf("worker %d at %.3f: fetching from partition %d: %v", w.number, now(), partition, err)
		})
		records := fetches.Records()
		if len(records) == 0 {
			continue
		}
		jobs, answers := make([][]any, len(records)), make([]kgo.AckStatus, len(records))
		for i, record := range records {
			job, err := strconv.Atoi(string(record.Value))
			check(err)
			answers[i] = answer(job)
			source := record.Context.Value(w).(*fetch)
			jobs[i] = []any{job, record.Partition, answers[i].String(), source.broker, source.began}
		}
		w.print("received", jobs)
		time.Sleep(workTime)
		w.print("answered")
		w.confirmed.Clear()
		for i, record := range records {
			record.Ack(answers[i])
		}
		check(client.FlushAcks(ctx))
		partitions := []any{}
		for partition, succeeded := range w.confirmed.Range {
			if succeeded.(bool) {
				partitions = append(partitions, partition)
			}
		}
		w.print("confirmed", partitions)
	}
}

func main() {
	count, err := strconv.Atoi(os.Args[3])
	check(err)
	for number := range count {
		go (&worker{number: number}).run(os.Args[1], os.Args[2])
	}
	select {}
}
