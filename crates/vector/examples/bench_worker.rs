//! Runs this crate's side of `scripts/bench search`, which alternates between it and other libraries.
//!
//! Usage: `bench_worker FILE DIMENSIONS flat|hnsw`. The file holds `FLOAT32` vectors. Each line of input is a
//! command followed by numbers, and each line of output has the numbers of one reply. Times are nanoseconds of
//! this thread's CPU time, and include decoding the vector.
//!
//! | command | reply |
//! |---|---|
//! | `insert (LABEL ROW)...` | the time of each insertion |
//! | `remove LABEL...` | the time of each removal |
//! | `filter LABEL...` | nothing; later queries use this filter, or none if it is empty |
//! | `knn K EF ROW...` | the total time, and then `K` labels per query |
//! | `memory` | the size of the index in bytes |

use std::error::Error;
use std::{env, fs, io};

use pycluster_vector::{Algorithm, ElementType, Filter, Metric, VectorIndex, VectorParams};
use rustix::time::{ClockId, clock_gettime};

type Result<T> = std::result::Result<T, Box<dyn Error>>;

struct Worker {
    index: VectorIndex,
    file: Vec<u8>,
    filter: Vec<u32>,
}

fn main() -> Result<()> {
    let [_, path, dimensions, algorithm] = &env::args().collect::<Vec<_>>()[..] else {
        return Err("usage: bench_worker FILE DIMENSIONS flat|hnsw".into());
    };
    let params = VectorParams {
        element_type: ElementType::Float32,
        dimensions: dimensions.parse()?,
        metric: Metric::Cosine,
        algorithm: if algorithm == "flat" { Algorithm::Flat } else { Algorithm::DEFAULT_HNSW },
    };
    params.validate()?;
    let mut worker = Worker { index: VectorIndex::new(params), file: fs::read(path)?, filter: Vec::new() };
    for line in io::stdin().lines() {
        let line = line?;
        let mut args = line.split_whitespace();
        let command = args.next().unwrap_or_default();
        let numbers = args.map(|arg| Ok(arg.parse()?)).collect::<Result<Vec<u32>>>()?;
        let reply: Vec<String> = worker.run(command, &numbers)?.iter().map(u64::to_string).collect();
        println!("{}", reply.join(" "));
    }
    Ok(())
}

impl Worker {
    fn run(&mut self, command: &str, numbers: &[u32]) -> Result<Vec<u64>> {
        let params = *self.index.params();
        let blob =
            |row: u32| self.file.chunks_exact(params.blob_bytes()).nth(row as usize).ok_or("no such row");
        let mut reply = Vec::new();
        match (command, numbers) {
            ("insert", pairs) => {
                for &[label, row] in pairs.as_chunks().0 {
                    let start_ns = cpu_time_ns();
                    self.index.insert(label, params.decode(blob(row)?)?);
                    reply.push(cpu_time_ns() - start_ns);
                }
            }
            ("remove", labels) => {
                for &label in labels {
                    let start_ns = cpu_time_ns();
                    self.index.remove(label);
                    reply.push(cpu_time_ns() - start_ns);
                }
            }
            ("filter", labels) => self.filter = labels.to_vec(),
            ("knn", &[k, ef, ref rows @ ..]) => {
                let filter = (!self.filter.is_empty()).then_some(Filter { labels: &self.filter });
                let start_ns = cpu_time_ns();
                for &row in rows {
                    let query = params.decode(blob(row)?)?;
                    let hits =
                        self.index.knn(&query, k as usize, Some(ef as usize), filter, &mut |_| true)?;
                    reply.extend(hits.iter().map(|&(label, _)| u64::from(label)));
                }
                reply.insert(0, cpu_time_ns() - start_ns);
            }
            ("memory", []) => reply.push(self.index.memory_bytes() as u64),
            _ => return Err(format!("invalid command: {command}").into()),
        }
        Ok(reply)
    }
}

fn cpu_time_ns() -> u64 {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    time.tv_sec as u64 * 1_000_000_000 + time.tv_nsec as u64
}
