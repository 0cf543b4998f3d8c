// Produces records with librdkafka as fast as possible, until it is killed. It stands in for
// rdkafka_performance, which distributions do not package, and takes the same options.
//
//   cc -std=gnu23 -O2 -o producer librdkafka.c -lrdkafka
//   ./producer -P -b HOST:PORT -t TOPIC -s BYTES [-X KEY=VALUE]...

#include <librdkafka/rdkafka.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static char error[512];

static void fail(const char *message) {
    fprintf(stderr, "%s\n", message);
    exit(1);
}

static void set(rd_kafka_conf_t *conf, const char *name, const char *value) {
    if (rd_kafka_conf_set(conf, name, value, error, sizeof error) != RD_KAFKA_CONF_OK)
        fail(error);
}

static void check_delivery(rd_kafka_t *producer, const rd_kafka_message_t *message, void *opaque) {
    (void)producer, (void)opaque;
    if (message->err != RD_KAFKA_RESP_ERR_NO_ERROR)
        fail(rd_kafka_err2str(message->err));
}

int main(int count, char **arguments) {
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    const char *name = NULL;
    size_t size = 100;
    for (int option; (option = getopt(count, arguments, "Pqb:t:s:X:")) != -1;) {
        if (option == 'b')
            set(conf, "bootstrap.servers", optarg);
        if (option == 't')
            name = optarg;
        if (option == 's')
            size = strtoul(optarg, NULL, 10);
        if (option == 'X') {
            const char *key = strsep(&optarg, "=");
            set(conf, key, optarg);
        }
    }
    char *value = calloc(1, size + 1);
    if (name == NULL || value == NULL)
        fail("usage: producer -P -b HOST:PORT -t TOPIC -s BYTES [-X KEY=VALUE]...");
    rd_kafka_conf_set_dr_msg_cb(conf, check_delivery);
    rd_kafka_t *producer = rd_kafka_new(RD_KAFKA_PRODUCER, conf, error, sizeof error);
    if (producer == NULL)
        fail(error);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, name, NULL);
    for (;;) {
        int failed = rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, 0, value, size, NULL, 0, NULL);
        if (failed && rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL)
            fail(rd_kafka_err2str(rd_kafka_last_error()));
        rd_kafka_poll(producer, failed ? 10 : 0);
    }
}
