// Authenticates with a keytab, and produces one record to the topic "logins" with franz-go or sarama.
//
// Usage: client LIBRARY ADDRESS SERVICE USER REALM KEYTAB VALUE. KRB5_CONFIG names the krb5.conf file.
package main

import (
	"context"
	"fmt"
	"os"
	"time"

	"github.com/IBM/sarama"
	"github.com/jcmturner/gokrb5/v8/client"
	"github.com/jcmturner/gokrb5/v8/config"
	"github.com/jcmturner/gokrb5/v8/keytab"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/kerberos"
)

const topic = "logins"

type login struct {
	address, service, user, realm, keytab, value string
}

func main() {
	produce := map[string]func(login) error{"franz-go": withFranzGo, "sarama": withSarama}[os.Args[1]]
	words := os.Args[2:]
	if err := produce(login{words[0], words[1], words[2], words[3], words[4], words[5]}); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func withFranzGo(it login) error {
	realms, err := config.Load(os.Getenv("KRB5_CONFIG"))
	if err != nil {
		return err
	}
	keys, err := keytab.Load(it.keytab)
	if err != nil {
		return err
	}
	user := client.NewWithKeytab(it.user, it.realm, keys, realms, client.DisablePAFXFAST(true))
	mechanism := kerberos.Auth{Client: user, Service: it.service, PersistAfterAuth: true}.AsMechanism()
	producer, err := kgo.NewClient(kgo.SeedBrokers(it.address), kgo.SASL(mechanism))
	if err != nil {
		return err
	}
	defer producer.Close()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if err := producer.Ping(ctx); err != nil {
		return err
	}
	return producer.ProduceSync(ctx, &kgo.Record{Topic: topic, Value: []byte(it.value)}).FirstErr()
}

func withSarama(it login) error {
	settings := sarama.NewConfig()
	settings.Producer.Return.Successes = true
	settings.Net.SASL.Enable = true
	settings.Net.SASL.Mechanism = sarama.SASLTypeGSSAPI
	settings.Net.SASL.GSSAPI = sarama.GSSAPIConfig{
		AuthType: sarama.KRB5_KEYTAB_AUTH, KeyTabPath: it.keytab, KerberosConfigPath: os.Getenv("KRB5_CONFIG"),
		ServiceName: it.service, Username: it.user, Realm: it.realm, DisablePAFXFAST: true,
	}
	producer, err := sarama.NewSyncProducer([]string{it.address}, settings)
	if err != nil {
		return err
	}
	defer producer.Close()
	_, _, err = producer.SendMessage(&sarama.ProducerMessage{Topic: topic, Value: sarama.StringEncoder(it.value)})
	return err
}
