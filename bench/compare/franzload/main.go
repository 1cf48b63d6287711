// The load of the comparison, through franz-go. It is the same program for Kafka and Ottla.
// Prints one line of JSON.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"encoding/json"
	"flag"
	"fmt"
	"log"
	"math/rand"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

var (
	bootstrap   = flag.String("bootstrap", "", "brokers, separated by commas")
	load        = flag.String("load", "", "create, delete, produce, single, latency, consume, replay or count")
	topic       = flag.String("topic", "", "the topic")
	topics      = flag.Int("topics", 1, "for create, delete, produce and replay: so many topics, named TOPIC-0 and so on")
	partitions  = flag.Int("partitions", 12, "the partitions of a topic; for replay, how many are read")
	replicas    = flag.Int("replicas", 3, "its replication factor")
	recordBytes = flag.Int("record-bytes", 1024, "the size of a value")
	batchBytes  = flag.Int("batch-bytes", 128*1024, "the maximum size of a batch")
	keys        = flag.Bool("keys", false, "spread records by keys, not batch by batch")
	zstd        = flag.Bool("zstd", false, "compress batches")
	clients     = flag.Int("clients", 1, "producers or consumers, each with its own connections")
	rate        = flag.Int("rate", 5000, "records per second, for latency")
	seconds     = flag.Float64("seconds", 10, "how long to write")
	megabytes   = flag.Int64("megabytes", 0, "how much each producer writes, in place of a time")
	flush       = flag.Bool("flush", false, "create the topic with flush.messages=1")
	certs       = flag.String("certs", "", "a directory with ca.crt, client.crt and client.key")
)

var ctx = context.Background()

type result struct {
	Records int64   `json:"records"`
	Seconds float64 `json:"seconds"`
	P50     float64 `json:"p50_ms,omitempty"`
	P99     float64 `json:"p99_ms,omitempty"`
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func connect(options ...kgo.Opt) *kgo.Client {
	options = append(options, kgo.SeedBrokers(strings.Split(*bootstrap, ",")...),
		kgo.MetadataMinAge(100*time.Millisecond), kgo.DisableClientMetrics())
	if *certs != "" {
		ca, err := os.ReadFile(*certs + "/ca.crt")
		check(err)
		own, err := tls.LoadX509KeyPair(*certs+"/client.crt", *certs+"/client.key")
		check(err)
		config := &tls.Config{RootCAs: x509.NewCertPool(), Certificates: []tls.Certificate{own}}
		config.RootCAs.AppendCertsFromPEM(ca)
		options = append(options, kgo.DialTLSConfig(config))
	}
	client, err := kgo.NewClient(options...)
	check(err)
	return client
}

// An idempotent producer with acks=all, which are the client's defaults.
func producer(linger time.Duration, options ...kgo.Opt) *kgo.Client {
	codec := kgo.NoCompression()
	if *zstd {
		codec = kgo.ZstdCompression()
	}
	return connect(append(options, kgo.DefaultProduceTopic(*topic), kgo.ProducerLinger(linger),
		kgo.ProducerBatchCompression(codec), kgo.ProducerBatchMaxBytes(int32(*batchBytes)),
		kgo.MaxBufferedRecords(1<<20), kgo.MaxBufferedBytes(32<<20),
		kgo.RecordDeliveryTimeout(2*time.Minute))...)
}

// Values of random words, which zstd compresses to about a third.
func values() [][]byte {
	random := rand.New(rand.NewSource(7))
	words := make([]string, 500)
	for i := range words {
		words[i] = fmt.Sprintf("%x ", random.Int31())
	}
	all := make([][]byte, 4096)
	for i := range all {
		for len(all[i]) < *recordBytes {
			all[i] = append(all[i], words[random.Intn(len(words))]...)
		}
		all[i] = all[i][:*recordBytes]
	}
	return all
}

func topicNames() []string {
	if *topics == 1 {
		return []string{*topic}
	}
	names := make([]string, *topics)
	for i := range names {
		names[i] = fmt.Sprintf("%s-%d", *topic, i)
	}
	return names
}

func duration() time.Duration { return time.Duration(*seconds * float64(time.Second)) }

// Returns when every partition has taken a record, so that no load waits for leaders or files.
func create() result {
	admin := kadm.NewClient(connect())
	admin.SetTimeoutMillis(120_000)
	configs := map[string]*string{
		"min.insync.replicas":  new(fmt.Sprint(min(2, *replicas))),
		"file.delete.delay.ms": new("0"),
	}
	if *flush {
		configs["flush.messages"] = new("1")
	}
	var first []*kgo.Record
	for _, name := range topicNames() {
		_, err := admin.CreateTopic(ctx, int32(*partitions), int16(*replicas), configs, name)
		check(err)
		for partition := range int32(*partitions) {
			first = append(first, &kgo.Record{Topic: name, Partition: partition})
		}
	}
	client := producer(0, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.UnknownTopicRetries(-1))
	check(client.ProduceSync(ctx, first...).FirstErr())
	return result{}
}

func remove() result {
	deleted, err := kadm.NewClient(connect()).DeleteTopics(ctx, topicNames()...)
	check(err)
	check(deleted.Error())
	return result{}
}

// Runs each client's work at the same time, and adds up their records.
func together(work func(number int) int64) result {
	var records atomic.Int64
	var group sync.WaitGroup
	began := time.Now()
	for number := range *clients {
		group.Go(func() { records.Add(work(number)) })
	}
	group.Wait()
	return result{Records: records.Load(), Seconds: time.Since(began).Seconds()}
}

func acknowledged(_ *kgo.Record, err error) { check(err) }

// Writes as fast as the cluster acknowledges.
func produce() result {
	all, targets := values(), topicNames()
	names := make([][]byte, 1<<16)
	for i := range names {
		if *keys {
			names[i] = fmt.Appendf(nil, "%d", i)
		}
	}
	return together(func(int) (sent int64) {
		client := producer(5 * time.Millisecond)
		end := time.Now().Add(duration())
		hasMore := func() bool {
			if *megabytes > 0 {
				return sent*int64(*recordBytes) < *megabytes*1e6
			}
			return sent%64 != 0 || time.Now().Before(end)
		}
		for ; hasMore(); sent++ {
			record := &kgo.Record{Topic: targets[int(sent)%len(targets)],
				Key: names[int(sent)/len(targets)%len(names)], Value: all[int(sent)%len(all)]}
			client.Produce(ctx, record, acknowledged)
		}
		check(client.Flush(ctx))
		return sent
	})
}

// Each client writes one record, and the next when that is acknowledged.
func single() result {
	value := values()[0]
	producers := make([]*kgo.Client, *clients)
	for i := range producers {
		producers[i] = producer(0, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
		check(producers[i].ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr())
	}
	return together(func(number int) (sent int64) {
		for end := time.Now().Add(duration()); time.Now().Before(end); sent++ {
			check(producers[number].ProduceSync(ctx, &kgo.Record{Value: value}).FirstErr())
		}
		return sent
	})
}

// The time from when a record was due to when a consumer has it. The first second does not count.
func latency() result {
	total := int(*seconds * float64(*rate))
	consumer := connect(kgo.ConsumeTopics(*topic))
	client := producer(0, kgo.RecordPartitioner(kgo.RoundRobinPartitioner()))
	value := values()[0]
	began := time.Now()
	go func() {
		for sent := range total {
			due := time.Duration(sent) * time.Second / time.Duration(*rate)
			time.Sleep(due - time.Since(began))
			stamped := slices.Clone(value)
			binary.BigEndian.PutUint64(stamped, uint64(due))
			client.Produce(ctx, &kgo.Record{Value: stamped}, acknowledged)
		}
	}()
	var times []float64
	for read := 0; read < total; {
		fetches := consumer.PollFetches(ctx)
		check(fetches.Err())
		now := time.Since(began)
		fetches.EachRecord(func(record *kgo.Record) {
			if len(record.Value) == 0 {
				return
			}
			read++
			if due := time.Duration(binary.BigEndian.Uint64(record.Value)); due >= time.Second {
				times = append(times, float64(now-due)/float64(time.Millisecond))
			}
		})
	}
	slices.Sort(times)
	return result{int64(total), time.Since(began).Seconds(), times[len(times)/2], times[len(times)*99/100]}
}

func endOffsets() kadm.ListedOffsets {
	ends, err := kadm.NewClient(connect()).ListEndOffsets(ctx, topicNames()...)
	check(err)
	check(ends.Error())
	return ends
}

// The records that the topic has.
func count() (stored result) {
	endOffsets().Each(func(end kadm.ListedOffset) { stored.Records += end.Offset })
	return stored
}

// The clients share the partitions, and read them from start to end, again and again.
func consume() result {
	ends := endOffsets()
	return together(func(number int) (read int64) {
		own, records := map[int32]kgo.Offset{}, int64(0)
		for partition, end := range ends[*topic] {
			if int(partition)%*clients == number {
				own[partition] = kgo.NewOffset().At(0)
				records += end.Offset
			}
		}
		for end := time.Now().Add(duration()); time.Now().Before(end); {
			client := connect(kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{*topic: own}))
			for goal := read + records; read < goal && time.Now().Before(end); {
				fetches := client.PollFetches(ctx)
				check(fetches.Err())
				read += int64(fetches.NumRecords())
			}
			go client.Close()
		}
		return read
	})
}

// One consumer reads a few partitions once. They are far apart, and in the floor they have one leader.
func replay() result {
	var all []kadm.ListedOffset
	ends := endOffsets()
	for _, name := range topicNames() {
		for partition := int32(0); int(partition) < len(ends[name]); partition += 3 {
			all = append(all, ends[name][partition])
		}
	}
	chosen, records := map[string]map[int32]kgo.Offset{}, int64(0)
	for i := range *partitions {
		end := all[i*len(all) / *partitions]
		if chosen[end.Topic] == nil {
			chosen[end.Topic] = map[int32]kgo.Offset{}
		}
		chosen[end.Topic][end.Partition] = kgo.NewOffset().At(0)
		records += end.Offset
	}
	return together(func(int) (read int64) {
		for client := connect(kgo.ConsumePartitions(chosen)); read < records; {
			fetches := client.PollFetches(ctx)
			check(fetches.Err())
			read += int64(fetches.NumRecords())
		}
		return read
	})
}

func main() {
	flag.Parse()
	loads := map[string]func() result{"create": create, "delete": remove, "produce": produce,
		"single": single, "latency": latency, "consume": consume, "replay": replay, "count": count}
	run, known := loads[*load]
	if !known {
		log.Fatalf("unknown load %q", *load)
	}
	check(json.NewEncoder(os.Stdout).Encode(run()))
}
