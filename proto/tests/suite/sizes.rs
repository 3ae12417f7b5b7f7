//! Pins the sizes of the types that a manager holds for each service and task.

use proto::model::{Service, ServiceSpec, Task, TaskSpec};

/// The store keeps each of these types in an `Arc`, behind two reference counts.
const ARC_HEADER_BYTES: usize = 2 * size_of::<usize>();

#[test]
fn services_and_tasks_fit_their_size_classes() {
    // mimalloc has four size classes for each power of two: 256, 320, 384, 448, 512, 640 and so on.
    let types = [
        ("Service", size_of::<Service>(), 320),
        ("ServiceSpec", size_of::<ServiceSpec>(), 320),
        ("TaskSpec", size_of::<TaskSpec>(), 1024),
        ("Task", size_of::<Task>(), 768),
    ];

    for (name, size, class) in types {
        let bytes = ARC_HEADER_BYTES + size;
        assert!(bytes <= class, "{name} takes {bytes} bytes, more than {class}: box a rarely set part");
    }
}
