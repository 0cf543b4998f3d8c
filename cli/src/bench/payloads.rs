//! Record values that compress like real ones: JSON events with constant keys, some recurring
//! values and some random ones.

use bytes::Bytes;

/// How many bytes of values a producer sends before they repeat, at least.
pub const MIN_PERIOD_BYTES: usize = 1 << 20;

const TYPES: [&str; 4] = ["page_view", "search", "add_to_cart", "purchase"];
const COUNTRIES: [&str; 8] = ["BR", "DE", "FR", "GB", "IN", "JP", "NG", "US"];

/// Consecutive slices of one text of events. Taking a value neither allocates nor copies.
#[derive(Clone, Debug)]
pub struct Payloads {
    text: Bytes,
    value_bytes: usize,
    position: usize,
}

impl Payloads {
    /// The values repeat after `period_bytes`, which must cover a batch, or a codec would find the
    /// repetition. They are the same in every run.
    pub fn new(value_bytes: usize, period_bytes: usize) -> Self {
        let (mut text, mut number) = (String::new(), 0);
        while text.len() < value_bytes + period_bytes {
            text += &event(number);
            number += 1;
        }
        Self { text: text.into(), value_bytes, position: 0 }
    }

    pub fn next_value(&mut self) -> Bytes {
        if self.position + self.value_bytes > self.text.len() {
            self.position = 0;
        }
        self.position += self.value_bytes;
        self.text.slice(self.position - self.value_bytes..self.position)
    }
}

fn event(number: u64) -> String {
    let [id, trace, bits] = [0, 1, 2].map(|index| mix(number * 3 + index));
    format!(
        "{{\"id\":\"{id:016x}\",\"type\":\"{}\",\"time\":{},\"user_id\":{},\"country\":\"{}\",\
         \"page\":\"https://shop.example.com/products/{}\",\"price_cents\":{},\
         \"trace_id\":\"{trace:016x}\"}}\n",
        TYPES[bits as usize % TYPES.len()],
        1_700_000_000_000 + number * 37,
        bits >> 44,
        COUNTRIES[(bits >> 2) as usize % COUNTRIES.len()],
        (bits >> 8) % 5000,
        (bits >> 24) % 200 * 100 + 99,
    )
}

/// The SplitMix64 output for a counter.
fn mix(counter: u64) -> u64 {
    let bits = (counter + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    bits ^ (bits >> 31)
}
