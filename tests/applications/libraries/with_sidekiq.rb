# Sidekiq with two processes: queues, scheduled, retried and dead jobs, and the statistics of its web pages.
require "sidekiq"
require "sidekiq/api"

REDIS = { url: "redis://127.0.0.1:#{ENV.fetch("PORT")}/13" }
JOBS = 200
Sidekiq.configure_client { |config| config.redis = REDIS }
Sidekiq.configure_server do |config|
  config.redis = REDIS
  config.logger.level = Logger::WARN
  (config.respond_to?(:[]=) ? config : config.options)[:poll_interval_average] = 0.5
end

class Trace
  include Sidekiq::Worker

  def perform(name) = File.write("done", "#{name}\n", mode: "a")
end

class Flaky < Trace
  sidekiq_retry_in { 1 }

  def perform(name)
    return super if File.exist?(name)

    File.write(name, "")
    raise "the first attempt fails on purpose"
  end
end

def wait_for(what)
  deadline = Time.now + 120
  until yield
    abort "waited 120 s for #{what}" if Time.now > deadline
    sleep 0.1
  end
end

if $PROGRAM_NAME == __FILE__
  workers = Array.new(2) { spawn("sidekiq", "-r", __FILE__, "-c", "5", "-q", "urgent", "-q", "default") }
  Sidekiq::Client.push_bulk("class" => Trace, "args" => Array.new(JOBS) { [_1] })
  Trace.set(queue: "urgent").perform_async("urgent")
  Trace.perform_in(1, "later")
  Flaky.perform_async("flaky")
  Flaky.set(retry: 0).perform_async("dead")
  wait_for("all jobs") { Sidekiq::Stats.new.then { _1.processed == JOBS + 5 && _1.failed == 2 } }
  expected = [*0...JOBS, "urgent", "later", "flaky"].map(&:to_s)
  abort "other jobs ran" unless File.readlines("done", chomp: true).sort == expected.sort
  abort "the dead job is missing" unless Sidekiq::DeadSet.new.map(&:args) == [["dead"]]
  abort "jobs remain" unless [Sidekiq::Queue, Sidekiq::RetrySet, Sidekiq::ScheduledSet].all? { _1.new.size.zero? }
  abort "a process is not listed" unless Sidekiq::ProcessSet.new.map { _1["pid"] }.sort == workers.sort
  Process.kill("TERM", *workers)
  abort "a process failed" unless Process.waitall.all? { |_, status| status.success? }
end
