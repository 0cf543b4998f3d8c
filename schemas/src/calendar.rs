//! Formats the numeric dates and times in records.

pub const SECONDS_A_DAY: i64 = 86_400;

/// Formats a date given as days since 1970.
pub fn date(days: i64) -> String {
    // Start years in March, so that the leap day is the last day of the year.
    let days = days + 719_468;
    let (era, day_of_era) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let year_of_era =
        (day_of_era - day_of_era / 1_460 + day_of_era / 36_524 - day_of_era / 146_096) / 365;
    let day_of_year = day_of_era - (365 * year_of_era + year_of_era / 4 - year_of_era / 100);
    let month_from_march = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month_from_march + 2) / 5 + 1;
    let month = if month_from_march < 10 { month_from_march + 3 } else { month_from_march - 9 };
    let year = year_of_era + era * 400 + i64::from(month <= 2);
    // ISO 8601 requires a sign for the other years.
    let year =
        if (0..=9999).contains(&year) { format!("{year:04}") } else { format!("{year:+05}") };
    format!("{year}-{month:02}-{day:02}")
}

/// Formats a time of day given as units since midnight, with as many digits as the units need.
pub fn time(units: i64, units_a_second: i64) -> String {
    let (seconds, fraction) = (units.div_euclid(units_a_second), units.rem_euclid(units_a_second));
    let whole = format!("{:02}:{:02}:{:02}", seconds / 3600, seconds / 60 % 60, seconds % 60);
    if fraction == 0 {
        return whole;
    }
    let digits = units_a_second.ilog10() as usize;
    format!("{whole}.{fraction:0digits$}")
}

/// Formats a date and time given as units since 1970.
pub fn timestamp(units: i64, units_a_second: i64) -> String {
    let units_a_day = SECONDS_A_DAY * units_a_second;
    let day = date(units.div_euclid(units_a_day));
    format!("{day}T{}", time(units.rem_euclid(units_a_day), units_a_second))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_times() {
        for (days, expected) in [
            (0, "1970-01-01"),
            (-1, "1969-12-31"),
            (11_016, "2000-02-29"),
            (20_454, "2026-01-01"),
            (-719_162, "0001-01-01"),
            (-719_529, "-0001-12-31"),
            (2_932_897, "+10000-01-01"),
        ] {
            assert_eq!(date(days), expected);
        }
        assert_eq!(timestamp(1_777_901_400_000, 1_000), "2026-05-04T13:30:00");
        assert_eq!(timestamp(-1, 1_000_000), "1969-12-31T23:59:59.999999");
        assert_eq!(time(45_296_007, 1_000), "12:34:56.007");
        for extreme in [i64::MIN, i64::MAX] {
            assert!(timestamp(extreme, 1_000).contains('T'));
        }
    }
}
